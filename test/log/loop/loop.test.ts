import { tap } from 'rxjs';
import t from 'tap';
import { Loop } from '../../../src/log/loop/loop.js';

type Event = { readonly type: 'Counted'; readonly count: number } | { readonly type: 'Other' };

/** Each input is counted, and answered by an effect. */
function counting(seen: unknown[]): Loop<number, Event, { readonly type: 'answer' }> {
  return new Loop({
    step: (count: number) => ({
      events: [{ type: 'Other' }, { type: 'Counted', count }] as const,
      effects: [{ type: 'answer' }] as const,
    }),
    effects: { answer: () => void seen.push('answer') },
    fatal: (error) => seen.push(error),
  }) as Loop<number, Event, { readonly type: 'answer' }>;
}

t.test(
  'pipelines get the events of their kinds, in their order, before the effects leave',
  async (t) => {
    const seen: unknown[] = [];
    const loop = counting(seen);
    loop.follow([
      loop.eventsOf('Counted').pipe(tap(({ count }) => seen.push(`${count} by ${loop.input}`))),
      loop.eventsOf('Counted', 'Other').pipe(tap(({ type }) => seen.push(type))),
    ]);
    loop.give(7);
    t.same(seen, ['Other', '7 by 7', 'Counted', 'answer']);
  },
);

t.test('an error in a pipeline ends the loop before any effect leaves', async (t) => {
  const seen: unknown[] = [];
  const loop = counting(seen);
  const error = new Error('a follower is broken');
  const broken = loop.eventsOf('Counted').pipe(
    tap(({ count }) => {
      if (count === 2) throw error;
    }),
  );
  loop.follow([broken, broken]);
  for (const count of [1, 2, 3]) loop.give(count);
  t.same(seen, ['answer', error]);
  t.ok(loop.isClosed);
});
