import t from 'tap';
import type { KeychainError } from '../../src/base/errors.js';
import { type Arrival, arriveWithinSeconds, RequestMemory } from '../../src/rpc/request-memory.js';
import { ManualClock } from '../support/manual-clock.js';

/** A request on a connection; remembers why it was refused. */
class FakeArrival implements Arrival {
  readonly connection: object;
  heldBytes = 0;
  begunAtTick = 0;
  refusal: KeychainError | undefined;

  constructor(connection: object) {
    this.connection = connection;
  }

  refuse(error: KeychainError): void {
    this.refusal = error;
  }
}

t.test('the connection that holds most makes room, with its oldest requests', async (t) => {
  const arriving = new RequestMemory(new ManualClock(), 1_000);
  const greedy = {};
  const large = [1, 2, 3, 4].map(() => new FakeArrival(greedy));
  const small = new FakeArrival({});
  const last = new FakeArrival({});
  for (const arrival of [small, ...large, last]) arriving.begin(arrival);
  arriving.holds(small, 100);
  for (const arrival of large) arriving.holds(arrival, 200);
  arriving.holds(last, 150);
  t.same(
    large.map(({ refusal }) => refusal?.reason),
    ['OVERLOADED', undefined, undefined, undefined],
  );
  t.match(large[0]?.refusal?.metadata, { limit: '1000', actual: '1050' });
  t.equal(small.refusal, undefined);
  t.equal(last.refusal, undefined, 'it came last, and is not the one that holds most');
  t.equal(arriving.bytes, 850);
  for (const arrival of [small, ...large, last]) arriving.end(arrival);
  t.equal(arriving.bytes, 0);
});

t.test(
  'a request that takes too long to arrive is refused, and one that is there is not',
  async (t) => {
    const arriving = new RequestMemory(new ManualClock());
    const [early, whole, late] = [new FakeArrival({}), new FakeArrival({}), new FakeArrival({})];
    arriving.begin(early);
    arriving.begin(whole);
    arriving.end(whole);
    arriving.tick();
    arriving.begin(late);
    for (let second = 0; second < arriveWithinSeconds; second += 1) {
      t.equal(early.refusal, undefined);
      arriving.tick();
    }
    t.equal(early.refusal?.reason, 'DEADLINE');
    t.equal(whole.refusal, undefined);
    t.equal(late.refusal, undefined);
    arriving.end(late);
  },
);
