import t from 'tap';
import type { KeychainError } from '../../src/base/errors.js';
import {
  type Arrival,
  RequestMemory,
  RequestShare,
  silentSecondsMax,
} from '../../src/rpc/request-memory.js';
import { ManualClock } from '../support/manual-clock.js';

/** A request on a connection; remembers why it was refused. */
class FakeArrival implements Arrival {
  readonly share: RequestShare;
  heldBytes = 0;
  heardAtTick = 0;
  refusal: KeychainError | undefined;

  constructor(share: RequestShare) {
    this.share = share;
  }

  refuse(error: KeychainError): void {
    this.refusal = error;
  }
}

const connect = ({ budget }: RequestMemory): RequestShare =>
  new RequestShare(budget, () => undefined);

t.test('the connection that holds most makes room, with its oldest requests', async (t) => {
  const arriving = new RequestMemory(new ManualClock(), 1_000);
  const greedy = connect(arriving);
  const large = [1, 2, 3, 4].map(() => new FakeArrival(greedy));
  const small = new FakeArrival(connect(arriving));
  const last = new FakeArrival(connect(arriving));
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

t.test('a request that makes no progress is refused, and one that is there is not', async (t) => {
  const arriving = new RequestMemory(new ManualClock());
  const [early, whole, late] = [
    new FakeArrival(connect(arriving)),
    new FakeArrival(connect(arriving)),
    new FakeArrival(connect(arriving)),
  ];
  arriving.begin(early);
  arriving.begin(whole);
  arriving.end(whole);
  arriving.tick();
  arriving.begin(late);
  for (let second = 0; second < silentSecondsMax; second += 1) {
    t.equal(early.refusal, undefined);
    arriving.tick();
  }
  t.equal(early.refusal?.reason, 'DEADLINE');
  t.equal(whole.refusal, undefined);
  t.equal(late.refusal, undefined);
  arriving.end(late);
});

const mebibyte = 1 << 20;

/** 64 MiB: a connection may reserve 8, and all of them 24. */
class Requests {
  readonly memory = new RequestMemory(new ManualClock());
  readonly admitted: FakeArrival[] = [];

  ask(connection: RequestShare, count = 1, bytes = mebibyte): readonly FakeArrival[] {
    return Array.from({ length: count }, () => {
      const arrival = new FakeArrival(connection);
      this.memory.begin(arrival);
      this.memory.reserve(arrival, bytes, () => this.admitted.push(arrival));
      return arrival;
    });
  }
}

t.test('large requests wait for memory, in turns, and short ones pass', async (t) => {
  const requests = new Requests();
  const { memory, admitted } = requests;
  const [a, b, c, d] = [connect(memory), connect(memory), connect(memory), connect(memory)];
  for (const connection of [a, b, c]) requests.ask(connection, 20);
  requests.ask(d);
  t.equal(admitted.length, 24);
  const [short] = requests.ask(a, 1, 5_000);
  t.equal(admitted.pop(), short);
  if (short !== undefined) memory.end(short);
  const [first] = admitted.splice(0, 1);
  if (first !== undefined) memory.runs(first);
  t.equal(admitted.length, 23, 'a request keeps its reservation while it runs');
  for (let arrival = first; arrival !== undefined; arrival = admitted.shift()) memory.end(arrival);
  requests.ask(d, 8);
  t.equal(admitted.length, 8, 'all have had their turns');
});

t.test('no timer ends requests that make progress, or that wait for this process', async (t) => {
  const requests = new Requests();
  const all = requests.ask(connect(requests.memory), 15);
  for (let second = 1; second < 100; second += 1) {
    // The client sends one request after the other.
    if (all[0] !== undefined) requests.memory.holds(all[0], second, 1);
    requests.memory.tick();
  }
  t.same(
    all.flatMap(({ refusal }) => refusal ?? []),
    [],
  );
  t.equal(requests.admitted.length, 8, 'a slow link gets no more than a fast one');
  for (let second = 0; second < silentSecondsMax; second += 1) requests.memory.tick();
  t.equal(all.filter(({ refusal }) => refusal?.reason === 'DEADLINE').length, 8);
  t.equal(requests.admitted.length, 15);
});

t.test('clients that reserve memory and hardly send keep nobody waiting', async (t) => {
  const requests = new Requests();
  const idle = [1, 2, 3].flatMap(() => requests.ask(connect(requests.memory), 8));
  const [honest] = requests.ask(connect(requests.memory));
  const send = (bytes: number): void => {
    for (const arrival of idle) requests.memory.holds(arrival, arrival.heldBytes + bytes, bytes);
    requests.memory.tick();
  };
  for (let second = 0; second < 3; second += 1) send(50_000);
  t.equal(requests.admitted.length, 24, 'they keep it while they use it');
  send(1);
  t.equal(requests.admitted.at(-1), honest);
});
