import t from 'tap';
import { timingDefault } from '../../src/base/timing.js';
import { KVService } from '../../src/gen/keychaindb/v1/kv.js';
import { Scenario } from '../../tools/lab/sim/failover.js';
import type { Place } from '../../tools/lab/sim/machine.js';

/* Counts the messages in a row that a put waits for (R15): the servers are so far apart that nothing else takes time. */

const distanceMs = 100;
const timing = { ...timingDefault, readLeaseMs: 2_000, detectionMs: 3_000, electionMs: 1_500 };
const put = { key: Buffer.from('k'), value: Buffer.from('v'), request: undefined };

async function farApart(count: number): Promise<Scenario> {
  const scenario = new Scenario(1, count, { timing, servers: { count, founders: count } });
  await scenario.begin({ clients: 0, pauseMs: 0 });
  scenario.cluster.network.distanceMs = distanceMs;
  return scenario;
}

async function delaysAt(scenario: Scenario, server: Place): Promise<number> {
  const { cluster } = scenario;
  const { clients } = server.machine.roles.find(({ kind }) => kind === 'proxy') ?? {};
  const sentAt = cluster.schedule.now;
  let answeredAt = Number.NaN;
  void clients?.run(KVService.put.path, put, { timeoutMs: 5_000 }).then(() => {
    answeredAt = cluster.schedule.now;
  });
  await scenario.until(sentAt + 12 * distanceMs);
  return Math.floor((answeredAt - sentAt) / distanceMs);
}

/** For a client at each server, head first. */
async function delays(scenario: Scenario): Promise<number[]> {
  const servers = scenario.serving();
  const counts: number[] = [];
  for (const server of servers) counts.push(await delaysAt(scenario, server));
  return counts;
}

t.test('with three servers a put waits for 3.3 messages on average', async (t) => {
  const scenario = await farApart(3);
  t.same(await delays(scenario), [3, 4, 3]);
});

t.test('with five servers a put waits for 5.6 messages on average', async (t) => {
  t.same(await delays(await farApart(5)), [5, 6, 6, 6, 5]);
});

t.test('a put waits at most 30 ms for the larger block before it', async (t) => {
  const scenario = await farApart(3);
  const [head] = scenario.serving();
  const { clients } = head?.machine.roles.find(({ kind }) => kind === 'proxy') ?? {};
  for (let n = 0; n < 8; n += 1) void clients?.run(KVService.put.path, put, { timeoutMs: 5_000 });
  await scenario.until(scenario.cluster.schedule.now + 10);
  t.equal(head && (await delaysAt(scenario, head)), 3);
});
