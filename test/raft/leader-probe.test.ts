import t from 'tap';
import { probeLeader } from '../../src/raft/peer-links.js';
import type { ProbeAnswer } from '../../src/rpc/streams/probe.js';
import { ManualClock } from '../support/manual-clock.js';

t.test('the kernel is asked until it refuses, or the leader is heard again', async (t) => {
  const clock = new ManualClock();
  const answers: ProbeAnswer[] = ['accepted', 'silent', 'refused'];
  const refused: string[] = [];
  let isLost = true;
  const lost = (id: string, address: string): void =>
    probeLeader(address, {
      clock,
      prober: { probe: () => Promise.resolve(answers.shift() ?? 'accepted') },
      isWanted: () => isLost && id === 'c1',
      refused: () => refused.push(id),
    });
  const pass = async (): Promise<void> => {
    await Promise.resolve();
    await clock.pass(20);
    await Promise.resolve();
  };
  lost('c2', 'b:1');
  t.equal(answers.length, 3, 'only the leader is of interest');
  lost('c1', 'a:1');
  for (let look = 0; look < 3; look += 1) await pass();
  t.same(refused, ['c1']);
  lost('c1', 'a:1');
  isLost = false;
  answers.push('refused');
  for (let look = 0; look < 3; look += 1) await pass();
  t.same(refused, ['c1'], 'a new link ends the questions');
});
