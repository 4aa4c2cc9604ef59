import t from 'tap';
import { noBytes } from '../../../src/base/bytes.js';
import { StoredState } from '../../../src/chain/store/stored-state.js';
import { VersionStore } from '../../../src/chain/store/version-store.js';
import { RangeRequest, type RangeResponse } from '../../../src/gen/keychaindb/v1/kv.js';
import type { Store } from '../../../src/log/open-log.js';
import { noUsers } from '../../../src/model/auth/users.js';
import type { StateRead } from '../../../src/model/operations/operation.js';
import { range } from '../../../src/model/operations/range.js';
import type { StateView } from '../../../src/model/operations/state-read.js';

const served = { node: 'node-1', epoch: 1, watermark: 9, askedTail: false, chainId: 1 };
const all = Array.from({ length: 25 }, (_, i) => Buffer.from(`k${String(i).padStart(2, '0')}`));

const store = new VersionStore({} as Store, { cacheBytes: 1 << 20 });
for (const key of all) {
  store.commit(key, {
    value: key,
    revision: 2,
    index: 1,
    createRevision: 2,
    version: 1,
    replaced: undefined,
  });
}

/** A state with 25 keys. */
class State extends StoredState implements StateView {
  readonly originOf = async (): Promise<undefined> => undefined;
  readonly revisionAt = () => Promise.reject(new Error('this state has no log'));
  readonly leases = () => new Map();
  readonly auth = { users: noUsers, caller: undefined, wall: 0, tokenTtlMs: 1 };
  readonly clusterId = new Uint8Array(16);
  readonly historyFrom = 1;
  readonly hold = (): void => undefined;
  readonly decide = (): Promise<never> => Promise.reject(new Error('a range decides nothing'));

  constructor() {
    super(store, 7);
  }
}

async function asked(state: State, more: Partial<RangeRequest>): Promise<RangeResponse> {
  const request: RangeRequest = {
    ...{ from: noBytes, to: noBytes, prefix: noBytes, limit: 10, descending: false },
    ...{ keysOnly: false, count: true, revision: 0, page: noBytes, node: '', local: false },
    ...more,
  };
  const answer = await (range.plan(request) as StateRead).answer(state, served);
  if (answer === undefined || answer instanceof Error || answer.$case !== 'range') throw answer;
  return answer.value;
}

t.test('a list of many pages is counted in both directions', async (t) => {
  for (const descending of [false, true]) {
    const state = new State();
    const first = await asked(state, { descending });
    const second = await asked(state, { descending, page: first.page, count: false });
    const third = await asked(state, { descending, page: second.page });
    t.same(
      [first, second, third].map(({ count }) => count),
      [25, 0, 5],
    );
    t.equal(third.page.byteLength, 0);
  }
});

t.test('a list can be counted from any page on', async (t) => {
  const state = new State();
  const first = await asked(state, { count: false });
  t.equal((await asked(state, { page: first.page })).count, 15);
});

t.test('a page token does not lead out of the range, whose rights were checked', async (t) => {
  // The next key is k10.
  const { page } = await asked(new State(), {});
  const faultIn = (more: Partial<RangeRequest>): string | undefined => {
    const request = { ...RangeRequest.decode(noBytes), page, ...more };
    return range.check?.(request, { keyBytesMax: 16, valueBytesMax: 16 })?.message;
  };
  t.match(faultIn({ prefix: Buffer.from('k2') }), /of another range/);
  t.match(faultIn({ to: Buffer.from('k10'), descending: true }), /of another range/);
  t.equal(faultIn({ from: Buffer.from('k10') }), undefined);
  t.equal(faultIn({ prefix: Buffer.from('k1'), descending: true }), undefined);
});

t.test('each value that a list reads later renews the hold on its state', async (t) => {
  let holds = 0;
  const state = Object.assign(new State(), { hold: () => (holds += 1) });
  const one = { prefix: Buffer.from('k07'), hold: true };
  await asked(state, one);
  t.equal(holds, 0);
  await asked(state, { ...one, held: true });
  t.equal(holds, 1);
});
