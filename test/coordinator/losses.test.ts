import t from 'tap';
import { Backoff } from '../../src/base/backoff.js';
import { afterEviction } from '../../src/coordinator/detector/limits.js';
import { Losses } from '../../src/coordinator/detector/losses.js';
import { view } from '../support/views.js';

const evictionOf = (cause: string) => ({ id: 'b', cause, evidence: '', epoch: 2, at: 0 });
const lost = { before: view(1, 'a b'), after: view(2, 'a', 'b') };

t.test(
  'a backoff doubles up to its bound, begins again with the fault, and is forgotten',
  async (t) => {
    const backoff = new Backoff({ firstMs: 10, maxMs: 30, memoryMs: 100 });
    const waitAfter = (now: number): number => {
      backoff.fail(now);
      return backoff.leftMs(now);
    };
    t.equal(backoff.leftMs(0), 0);
    t.same([0, 50, 149, 150].map(waitAfter), [10, 20, 30, 30]);
    backoff.restart(170);
    t.same([backoff.leftMs(199), backoff.leftMs(200)], [1, 0]);
    t.equal(waitAfter(250), 10);
  },
);

t.test('a node that loses its place again and again is held back, longer each time', async (t) => {
  const losses = new Losses(0);
  const again = (): number => {
    losses.noteView(lost, [evictionOf('silent')], () => true, 0);
    return losses.heldMs('b', 0);
  };
  t.same([again(), again(), again(), again()], [500, 1_000, 2_000, 4_000]);
  for (let i = 0; i < 30; i += 1) again();
  t.equal(again(), afterEviction.maxMs);
  t.equal(losses.heldMs('a', 0), 0);
  losses.noteView({ before: lost.after, after: view(3, 'a') }, [], () => true, 0);
  t.equal(losses.heldMs('b', 0), 0, 'a removed node is forgotten');
});

t.test('the views that a coordinator applies again at its start are no losses', async (t) => {
  const losses = new Losses(0);
  losses.noteView(lost, [evictionOf('silent')], () => false, 0);
  t.same([losses.heldMs('b', 0), losses.evictionOf('b')], [0, undefined]);
});

t.test('a failed join counts against the present members, and a crash does not', async (t) => {
  const losses = new Losses(0);
  const failed = { before: view(1, 'a b~join'), after: lost.after };
  losses.noteView(failed, [evictionOf('refused')], () => true, 1);
  t.equal(losses.failedAt('b'), Number.NEGATIVE_INFINITY);
  losses.noteView(failed, [evictionOf('late-join')], () => true, 2);
  t.equal(losses.failedAt('b'), 2);
  losses.noteView({ before: lost.after, after: view(3, 'a c', 'b') }, [], () => true, 3);
  t.equal(losses.failedAt('b'), Number.NEGATIVE_INFINITY);
});
