import { ChannelCredentials, Metadata } from '@grpc/grpc-js';
import t from 'tap';
import { KVClient } from '../../src/gen/keychaindb/v1/kv.js';
import { type Lab, servingIds } from '../../tools/lab/processes/cluster.js';
import { differencesFromReplay } from '../../tools/lab/processes/inspect.js';
import { startLoad } from '../support/all-right.js';
import { startLab } from '../support/labs.js';

/** Every test leaves all three nodes serving for the next one. */
const lab = await startLab(t);
const all = ['node-1', 'node-2', 'node-3'];

for (const position of ['head', 'middle', 'tail'] as const) {
  t.test(`the death of the ${position} loses no write and fails no read`, async (t) => {
    const endLoad = await startLoad(lab, {
      readsPerSecond: 200,
      writesPerSecond: 60,
      prefix: position,
    });
    const ids = servingIds(await lab.serving(all));
    const victim = ids[{ head: 0, middle: 1, tail: 2 }[position]] ?? '';
    await lab.kill(victim);
    await lab.serving(ids.filter((id) => id !== victim));
    lab.start(victim);
    await lab.serving(ids);
    await endLoad(t);
  });
}

/** Resolves when the node's silence, as the proxy reports it, is as wanted. */
async function untilSilence(lab: Lab, node: string, isSo: (ms: number) => boolean): Promise<void> {
  await lab.status('proxy-1', ({ nodes }) =>
    nodes.some(({ id, silentMs }) => id === node && silentMs !== null && isSo(Number(silentMs))),
  );
}

t.test('silence that is shorter than the detection time', async (t) => {
  // Longer than these tests may take.
  const patient = await startLab(t, { args: ['--detection-ms', '60000', '--slow-member-ms', '0'] });
  const client = patient.client({ timeoutMs: 30_000 });
  await client.put('who', 'all');

  await t.test(
    'a node that stands still for many leases keeps its place, and reads wait',
    async (t) => {
      const before = await patient.serving(all);
      patient.signal('node-2', 'SIGSTOP');
      await untilSilence(patient, 'node-2', (ms) => ms > 2_000);
      const read = client.get('who');
      patient.signal('node-2', 'SIGCONT');
      await untilSilence(patient, 'node-2', (ms) => ms < 1_000);
      t.equal(Buffer.from((await read)?.value ?? []).toString(), 'all');
      const after = await patient.serving(all);
      t.equal(after.epoch, before.epoch);
    },
  );

  await t.test('a process that is gone is taken out without the detection time', async (t) => {
    await patient.kill('node-2');
    await client.put('who', 'two');
    const view = await patient.serving(['node-1', 'node-3']);
    t.same(servingIds(view).sort(), ['node-1', 'node-3']);
  });
});

t.test('a chain serves down to its last node', async (t) => {
  const endLoad = await startLoad(lab, {
    readsPerSecond: 200,
    writesPerSecond: 40,
    prefix: 'last',
  });
  await lab.kill('node-1');
  await lab.serving(['node-2', 'node-3']);
  await lab.kill('node-3');
  await lab.serving(['node-2']);
  lab.start('node-1');
  lab.start('node-3');
  await lab.serving(all);
  await endLoad(t);
});

t.test('a whole cluster that is killed while it writes has every acknowledged write', async (t) => {
  const client = lab.client({ timeoutMs: 60_000 });
  const acknowledged = new Map<string, string>();
  let isKilled = false;
  const writers = Array.from({ length: 32 }, async (_, writer) => {
    for (let i = 0; !isKilled; i += 1) {
      const key = `killed/${writer}/${i}`;
      try {
        await client.put(key, `${i}`, { timeoutMs: 1_000 });
      } catch {
        // A stall may fail a write before the kill, too.
        continue;
      }
      acknowledged.set(key, `${i}`);
    }
  });
  while (acknowledged.size < 2_000) await new Promise((resolve) => setTimeout(resolve, 5));
  const { members: killed } = await lab.until('a view', () => true);
  const ids = lab.processes.map(({ id }) => id);
  await Promise.all(ids.map((id) => lab.kill(id)));
  isKilled = true;
  await Promise.all(writers);
  for (const id of ids) lab.start(id);
  // The stored view still names the dead incarnations as serving.
  await lab.until(
    'all nodes are back',
    ({ members }) =>
      killed.every((was) =>
        members.some((m) => m.id === was.id && m.incarnation > was.incarnation),
      ),
    60_000,
  );
  await lab.serving(all);
  const missing: string[] = [];
  for (const [key, value] of acknowledged) {
    const read = await client.get(key);
    if (Buffer.from(read?.value ?? []).toString() !== value) missing.push(key);
  }
  t.ok(acknowledged.size >= 2_000);
  t.same(missing, []);
  t.same(await differencesFromReplay(lab), []);
});

interface Hammered {
  asked: number;
  answered: number;
  stale: number;
}

/**
 * Reads at one node without pause: a burst that waits in the socket of a stopped process, then eight readers that
 * go on until they have asked often enough. Counts answers, and those that are lower than `floor`.
 */
function hammer(address: string, key: Buffer, floor: number) {
  const stub = new KVClient(address, ChannelCredentials.createInsecure());
  const seen: Hammered = { asked: 0, answered: 0, stale: 0 };
  const read = async (timeoutMs: number): Promise<void> => {
    seen.asked += 1;
    const value = await new Promise<string | undefined>((resolve) => {
      const deadline = new Date(Date.now() + timeoutMs);
      stub.get({ key, node: '' }, new Metadata(), { deadline }, (error, response) =>
        resolve(error === null ? Buffer.from(response.value).toString() : undefined),
      );
    });
    if (value === undefined) return;
    seen.answered += 1;
    if (Number(value) < floor) seen.stale += 1;
  };
  const burst = Array.from({ length: 400 }, () => read(10_000));
  return {
    async goOn(): Promise<Hammered> {
      const until = performance.now() + 4_000;
      const readers = Array.from({ length: 8 }, async () => {
        for (let i = 0; i < 150 || performance.now() < until; i += 1) await read(100);
      });
      await Promise.all([...burst, ...readers]);
      stub.close();
      return seen;
    },
  };
}

for (const isCutOff of [false, true]) {
  const how = isCutOff ? 'cut off from its coordinators' : 'with its coordinators reachable';
  t.test(`a node that was stopped answers nothing stale when it goes on, ${how}`, async (t) => {
    const client = lab.client();
    await client.put('moves', '0');
    const stopped = 'node-2';
    lab.signal(stopped, 'SIGSTOP');
    const since = performance.now();
    await lab.serving(['node-1', 'node-3']);
    let newest = 0;
    // The chain moves on for as long as the node is stopped: five seconds.
    while (performance.now() - since < 5_000) {
      newest += 1;
      await client.put('moves', `${newest}`);
    }
    if (isCutOff) for (const { id } of lab.of('coordinator')) lab.signal(id, 'SIGSTOP');
    const reads = hammer(lab.named(stopped).grpc, Buffer.from('moves'), newest);
    lab.signal(stopped, 'SIGCONT');
    const { stale, answered, asked } = await reads.goOn();
    t.comment(`${answered} of ${asked} reads were answered`);
    t.equal(stale, 0);
    if (isCutOff) for (const { id } of lab.of('coordinator')) lab.signal(id, 'SIGCONT');
    await lab.serving(all);
    const read = await client.get('moves', { node: stopped });
    t.equal(Buffer.from(read?.value ?? []).toString(), `${newest}`);
    t.same(await differencesFromReplay(lab), []);
  });
}
