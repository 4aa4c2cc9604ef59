import t from 'tap';
import { noUsers } from '../../src/auth/users.js';
import { noBytes } from '../../src/base/bytes.js';
import { range } from '../../src/data/range.js';
import type { StateView } from '../../src/data/state-read.js';
import { RangeRequest, type RangeResponse } from '../../src/gen/keychaindb/v1/kv.js';

const served = { node: 'node-1', epoch: 1, watermark: 9, askedTail: false, chainId: 1 };
const all = Array.from({ length: 25 }, (_, i) => Buffer.from(`k${String(i).padStart(2, '0')}`));

/** A state with 25 keys, which notes how many keys it has counted. */
class State implements StateView {
  readonly auth = { users: noUsers, caller: undefined, wall: 0, tokenTtlMs: 1 };
  readonly revision = 7;
  readonly clusterId = new Uint8Array(16);
  counted = 0;

  async objectAt(): Promise<undefined> {}

  historyFrom(): number {
    return 1;
  }

  async *versions(): ReturnType<StateView['versions']> {}

  async *range(
    ...[keys, { reverse = false } = {}]: Parameters<StateView['range']>
  ): ReturnType<StateView['range']> {
    const found = this.#within(keys);
    if (reverse) found.reverse();
    for (const key of found) {
      yield [key, { value: key, createRevision: 2, modRevision: 2, version: 1 }];
    }
  }

  async count(keys: Parameters<StateView['count']>[0]): Promise<number> {
    const { length } = this.#within(keys);
    this.counted += length;
    return length;
  }

  #within({ from, to }: Parameters<StateView['count']>[0]): Buffer[] {
    return all.filter((key) => {
      return Buffer.compare(key, from) >= 0 && (!to || Buffer.compare(key, to) < 0);
    });
  }
}

async function asked(state: State, more: Partial<RangeRequest>): Promise<RangeResponse> {
  const request: RangeRequest = {
    ...{ from: noBytes, to: noBytes, prefix: noBytes, limit: 10, descending: false },
    ...{ keysOnly: false, count: true, revision: 0, page: noBytes, node: '', local: false },
    ...more,
  };
  const answer = await range.ofState(request)?.answer(state, served);
  if (answer === undefined || answer instanceof Error || answer.$case !== 'range') throw answer;
  return answer.value;
}

t.test('a list of many pages is counted once, in both directions', async (t) => {
  for (const descending of [false, true]) {
    const state = new State();
    const first = await asked(state, { descending });
    // The second page needs no count, and still brings it to the third.
    const second = await asked(state, { descending, page: first.page, count: false });
    const third = await asked(state, { descending, page: second.page });
    t.same(
      [first, second, third].map(({ count }) => count),
      [25, 0, 5],
    );
    t.equal(state.counted, 15, 'the keys after the first page');
    t.equal(third.page.byteLength, 0);
  }
});

t.test('a list can be counted from any page on', async (t) => {
  const state = new State();
  const first = await asked(state, { count: false });
  t.equal(state.counted, 0);
  t.equal((await asked(state, { page: first.page })).count, 15);
});

t.test('a page token does not lead out of the range, whose rights were checked', async (t) => {
  // The next key is k10.
  const { page } = await asked(new State(), {});
  const faultIn = (more: Partial<RangeRequest>): string | undefined => {
    const request = { ...RangeRequest.decode(noBytes), page, ...more };
    return range.check(request, { keyBytesMax: 16, valueBytesMax: 16 })?.message;
  };
  t.match(faultIn({ prefix: Buffer.from('k2') }), /of another range/);
  t.match(faultIn({ to: Buffer.from('k10'), descending: true }), /of another range/);
  t.equal(faultIn({ from: Buffer.from('k10') }), undefined);
  t.equal(faultIn({ prefix: Buffer.from('k1'), descending: true }), undefined);
});
