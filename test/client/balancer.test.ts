import t from 'tap';
import { Balancer, Score } from '../../src/client/balancer.js';
import { runMs, runReads, trialMsFirst, trialMsLongest } from '../../src/client/limits.js';

interface Server {
  readonly score: Score;
}

/** A server that answered at time 0. */
function answering(latencyMs: number): Server {
  const score = new Score();
  score.answered(-latencyMs, 0);
  return { score };
}

/** Its random numbers cover the range evenly. */
function balancerOf(...servers: Server[]): Balancer<Server> {
  let draws = 0;
  const balancer = new Balancer<Server>(() => (++draws * 0.618_033_988_75) % 1);
  balancer.servers = servers;
  return balancer;
}

/** The percentage of the reads that each server gets. */
function shares(now: number, ...servers: Server[]): readonly number[] {
  const balancer = balancerOf(...servers);
  const chosen = Array.from({ length: 1_000 * runReads }, () => balancer.choose(now));
  return servers.map((server) =>
    Math.round((100 * chosen.filter((each) => each === server).length) / chosen.length),
  );
}

t.test('equal servers get equal shares, and a distant one next to none', async (t) => {
  t.same(shares(0, answering(1), answering(100), answering(1)), [50, 0, 50]);
});

t.test('a run ends after its reads, or after its time', async (t) => {
  const [first, second] = [answering(1), answering(1)];
  const balancer = balancerOf(first, second);
  const run = new Set(Array.from({ length: runReads }, () => balancer.choose(0)));
  t.ok(run.size === 1 && run.has(second));
  t.equal(balancer.choose(0), first);
  t.equal(balancer.choose(runMs - 1), first);
  t.equal(balancer.choose(runMs), second);
});

t.test('reads in flight lower the share of a server', async (t) => {
  const busy = answering(1);
  for (let i = 0; i < 3 * runReads; i++) busy.score.sent(0);
  t.same(shares(0, busy, answering(1)), [20, 80]);
});

t.test('a silent server loses its share before a read times out', async (t) => {
  const paused = answering(1);
  paused.score.sent(0);
  t.same(shares(50, paused, answering(1)), [0, 100]);
  paused.score.ended();
  t.same(shares(50, paused, answering(1)), [50, 50], 'an idle server is not silent');
});

t.test('a server gets no read before its first answer, or after a failure', async (t) => {
  const failing = answering(1);
  const balancer = balancerOf(failing, { score: new Score() });
  t.equal(balancer.choose(0), failing);
  failing.score.failed();
  t.equal(balancer.choose(0), undefined);
});

t.test('one slow answer counts little, and an old latency not at all', async (t) => {
  const { score } = answering(1);
  score.answered(0, 81);
  t.equal(score.weight(81), answering(11).score.weight(0));
  score.answered(80 + trialMsFirst, 81 + trialMsFirst);
  t.equal(score.weight(81 + trialMsFirst), answering(1).score.weight(0));
});

t.test('a server without answers is tried ever less often', async (t) => {
  const balancer = balancerOf(answering(1));
  const seconds: number[] = [];
  for (let now = 1; now < 3.5 * trialMsLongest; now += 1) {
    if (balancer.nextTrial(now) !== undefined) seconds.push(Math.floor(now / 1_000));
  }
  t.same(seconds, [1, 2, 4, 8, 16, 32, 48]);
});
