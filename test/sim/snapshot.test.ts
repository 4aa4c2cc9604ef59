import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import type { ChainEvent } from '../../src/chain/protocol/events.js';
import { logBoundsDefault } from '../../src/chain/protocol/limits.js';
import type { NodeHandle } from '../../src/chain/runtime.js';
import { incompleteKey } from '../../src/chain/store/base.js';
import type { CompactionOptions } from '../../src/chain/store/compaction.js';
import { MemberState } from '../../src/gen/keychaindb/v1/coordinator.js';
import {
  type Operation,
  type OperationResult,
  RangeRequest,
} from '../../src/gen/keychaindb/v1/kv.js';
import { readIdentity } from '../../src/log/directory/data-folder.js';
import { metaKey } from '../../src/log/engine/keys.js';
import { txnRequestOf } from '../../src/model/operations/transaction.js';
import { SeededRandom } from '../../tools/lab/base/seeded-random.js';
import { SimCluster } from '../../tools/lab/sim/cluster.js';
import type { Place } from '../../tools/lab/sim/machine.js';
import { compareWithReplay } from '../../tools/lab/sim/replicas.js';

/** Bases after every few entries, of several chunks. */
const compaction: Partial<CompactionOptions> = {
  logEntriesMax: 10,
  compactionShare: 1,
  chunkBytes: 100,
  unsavedMin: 4,
};
const clientId = new Uint8Array(16).fill(7);

/** A chain of two: a node can get missing data only from the other one. */
class Chain {
  readonly cluster: SimCluster;
  #seq = 0;

  constructor(seed: number, bounds: Partial<CompactionOptions> = {}) {
    const random = new SeededRandom(seed);
    const sizes = { coordinators: 1, nodes: 2, proxies: 1 };
    this.cluster = new SimCluster({ ...sizes, random, compaction: { ...compaction, ...bounds } });
    this.cluster.startAll();
  }

  place(index: number): Place {
    const place = this.cluster.of('node')[index];
    if (place === undefined) throw new Error('no such node');
    return place;
  }

  async until(isSo: () => boolean, atEachStep?: () => void): Promise<void> {
    const deadline = this.cluster.schedule.now + 120_000;
    while (!isSo()) {
      if (this.cluster.failure !== undefined) throw this.cluster.failure;
      if (this.cluster.schedule.now > deadline) throw new Error('it never came to be');
      await this.cluster.schedule.runUntil(this.cluster.schedule.now + 5, () => {
        this.cluster.ghost.check();
        atEachStep?.();
      });
    }
  }

  async done<T>(work: Promise<T>): Promise<T> {
    let result: { readonly value: T } | undefined;
    let failure: unknown;
    work.then(
      (value) => {
        result = { value };
      },
      (error: unknown) => {
        failure = error;
      },
    );
    await this.until(() => result !== undefined || failure !== undefined);
    if (result === undefined) throw failure;
    return result.value;
  }

  /** Waits until this many nodes serve and are active. */
  async serve(count: number): Promise<void> {
    await this.until(() => {
      const view = this.cluster.ghost.decided;
      const serving = view?.members.filter((m) => m.state === MemberState.SERVING) ?? [];
      return (
        serving.length === count &&
        view?.members.length === count &&
        serving.every((m) => {
          const state = this.cluster.of('node').find(({ id }) => id === m.id)?.node?.state;
          return state?.active?.epoch === view.epoch;
        })
      );
    });
  }

  get head(): Place {
    const id = this.cluster.ghost.decided?.members[0]?.id;
    const head = this.cluster.of('node').find((place) => place.id === id);
    if (head === undefined) throw new Error('no head');
    return head;
  }

  /** @param seq of an earlier request, to send it again */
  put(key: string, value: string, seq = this.#nextSeq()): Promise<OperationResult> {
    const request = { clientId, seq, answeredBelow: 1 };
    const put = { key: Buffer.from(key), value: Buffer.from(value), request };
    return this.#run({ $case: 'put', value: put });
  }

  /** Puts the same value at several keys, in one entry. */
  putAll(keys: readonly string[], value: string, seq = this.#nextSeq()): Promise<OperationResult> {
    const request = { clientId, seq, answeredBelow: 1 };
    const success = keys.map((key) => ({ put: key, value }));
    return this.#run({ $case: 'txn', value: { ...txnRequestOf({ success }), request } });
  }

  del(key: string): Promise<OperationResult> {
    const request = { clientId, seq: this.#nextSeq(), answeredBelow: 1 };
    return this.#run({ $case: 'delete', value: { key: Buffer.from(key), request } });
  }

  get(key: string): Promise<OperationResult> {
    return this.#run({ $case: 'get', value: { key: Buffer.from(key), node: '' } });
  }

  range(asked: Partial<RangeRequest>): Promise<OperationResult> {
    return this.#run({ $case: 'range', value: { ...RangeRequest.decode(noBytes), ...asked } });
  }

  compact(revision: number): Promise<OperationResult> {
    const request = { clientId, seq: this.#nextSeq(), answeredBelow: 1 };
    return this.#run({ $case: 'compact', value: { revision, request } });
  }

  #nextSeq(): number {
    this.#seq += 1;
    return this.#seq;
  }

  async #run(operation: NonNullable<Operation['operation']>): Promise<OperationResult> {
    const { node } = this.head;
    if (node === undefined) throw new Error('the head is down');
    const asked = { id: 1, timeoutMs: 60_000, trace: noBytes, operation };
    return this.done(node.execute(asked));
  }

  /** Enough for several bases. */
  async write(count: number): Promise<void> {
    for (let i = 0; i < count; i += 1) await this.put(`key-${i % 7}`, `value ${i}`);
  }

  /** Checks, after a quiet moment, that every node's state is the replay of its log, and that all states are the same. */
  async compare(): Promise<void> {
    const quietAt = this.cluster.schedule.now + 500;
    await this.until(() => this.cluster.schedule.now > quietAt);
    await this.done(compareWithReplay(this.cluster));
  }

  /** Runs until the node, or its next incarnation, has emitted this event; `then` is called at once. */
  async event(
    place: Place,
    type: ChainEvent['type'],
    then: () => void = () => undefined,
  ): Promise<void> {
    let node: NodeHandle | undefined;
    let isThere = false;
    // A new incarnation may emit the event within a few milliseconds.
    const follow = (): void => {
      if (place.node === node) return;
      node = place.node;
      node?.events$.subscribe((event) => {
        if (isThere || event.type !== type) return;
        isThere = true;
        then();
      });
    };
    follow();
    await this.until(() => isThere, follow);
  }
}

t.test('a store has a saved index at every drop of its log', async (t) => {
  const chain = new Chain(3);
  await chain.serve(2);
  const keys = Array.from({ length: 100 }, (_, i) => `lasting-${i}`);
  await chain.putAll(keys, 'value');
  await chain.compare();
  const { node } = chain.head;
  const covered: boolean[] = [];
  node?.events$.subscribe((event) => {
    if (event.type === 'LogDropped')
      covered.push((node.versions.savedThrough ?? 0) >= event.through.id.index);
  });
  await chain.write(200);
  await chain.compare();
  t.ok(covered.length > 1);
  t.notOk(covered.includes(false));
});

t.test('a node whose log ends before the chain’s begins', async (t) => {
  const old = { first: 'deleted while it was away', second: 'kept' };
  const chain = new Chain(3);
  await chain.serve(2);
  const first = await chain.put('gone', old.first);
  await chain.put('stays', old.second);
  await chain.write(5);
  const away = chain.place(chain.head === chain.place(0) ? 1 : 0);
  chain.cluster.crash(away, true);
  await chain.serve(1);
  await chain.del('gone');
  await chain.write(30);
  const { head } = chain;
  await chain.until(() => (head.node?.state.kept.start.id.index ?? 0) > 10);
  chain.cluster.start(away);
  await chain.event(away, 'SnapshotInstalled');
  await chain.serve(2);
  t.equal(away.node?.state.incomplete, false);
  await t.resolves(chain.compare(), 'both have the same state');

  await t.test('comes back with it by a snapshot, and the log after it', async (t) => {
    const { kept, ledger } = away.node?.state ?? {};
    t.ok(kept !== undefined && kept.start.id.index > 10, 'its log begins where the snapshot ends');
    t.equal(ledger?.watermark.index, chain.cluster.ghost.committed.length);
  });

  // The other node goes, so only the data of this one is left.
  chain.cluster.crash(head, true);
  await chain.serve(1);
  t.equal(chain.head, away);

  await t.test('has nothing of a key that was deleted while it was away', async (t) => {
    const gone = (await chain.get('gone')).result;
    t.match(gone, { $case: 'error', value: { reason: 'KEY_NOT_FOUND' } });
    const kept = (await chain.get('stays')).result;
    t.equal(kept?.$case === 'get' && Buffer.from(kept.value.value).toString(), old.second);
  });

  await t.test('answers a request from before the snapshot with its outcome', async (t) => {
    const size = chain.cluster.ghost.committed.length;
    const again = await chain.put('gone', old.first, 1);
    const revision = ({ result }: OperationResult): number | undefined =>
      result?.$case === 'put' ? result.value.revision : undefined;
    t.equal(revision(first), 2);
    t.equal(revision(again), 2, 'sent again long after it was answered');
    t.equal(chain.cluster.ghost.committed.length, size, 'and not run again');
  });
});

t.test('several puts of one entry', async (t) => {
  const chain = new Chain(6);
  const [keys, value] = [['a', 'b', 'c'], 'together'];
  const all = async (): Promise<readonly string[]> => {
    const values: string[] = [];
    for (const key of keys) {
      const { result } = await chain.get(key);
      values.push(result?.$case === 'get' ? Buffer.from(result.value.value).toString() : '');
    }
    return values;
  };
  await chain.serve(2);
  await chain.until(() => (chain.head.node?.state.active?.records ?? 0) > 0);
  const first = await chain.putAll(keys, value, 1);
  t.match(first.result, { $case: 'txn' });

  await t.test('survive a restart of every node', async (t) => {
    for (const place of chain.cluster.of('node')) chain.cluster.crash(place, true);
    for (const place of chain.cluster.of('node')) chain.cluster.start(place);
    await chain.serve(2);
    t.same(
      await all(),
      keys.map(() => value),
    );
    await t.resolves(chain.compare());
  });

  await t.test('come to another node with a snapshot, and are applied once', async (t) => {
    const lost = chain.place(chain.head === chain.place(0) ? 1 : 0);
    chain.cluster.crash(lost, true);
    lost.disk = undefined;
    await chain.serve(1);
    await chain.write(30);
    await chain.until(() => (chain.head.node?.state.kept.start.id.index ?? 0) > 10);
    chain.cluster.start(lost);
    await chain.event(lost, 'SnapshotInstalled');
    await chain.serve(2);
    await t.resolves(chain.compare());
    const { head } = chain;
    chain.cluster.crash(head, true);
    await chain.serve(1);
    t.equal(chain.head, lost);
    t.same(
      await all(),
      keys.map(() => value),
    );
    const size = chain.cluster.ghost.committed.length;
    t.match((await chain.putAll(keys, value, 1)).result, {
      value: { revision: first.result?.$case === 'txn' && first.result.value.revision },
    });
    t.equal(chain.cluster.ghost.committed.length, size, 'the request was not run again');
  });
});

t.test('a snapshot that breaks off', async (t) => {
  /** A node that has lost its folder has stored a part of a snapshot. `happens` is called at the event `when`. */
  const broken = async (
    seed: number,
    when: 'SnapshotBegun' | 'ChunksStored',
    happens: (chain: Chain, lost: Place) => void,
  ): Promise<{ readonly chain: Chain; readonly lost: Place }> => {
    const chain = new Chain(seed);
    await chain.serve(2);
    await chain.write(40);
    const lost = chain.place(chain.head === chain.place(0) ? 1 : 0);
    chain.cluster.crash(lost, true);
    lost.disk = undefined;
    await chain.serve(1);
    await chain.until(() => (chain.head.node?.state.kept.start.id.index ?? 0) > 10);
    chain.cluster.start(lost);
    await chain.event(lost, when, () => {
      chain.cluster.schedule.after(0, () => happens(chain, lost));
    });
    return { chain, lost };
  };
  // Copies are read: a disk may take time for a read, and the clock of a process that is down stands still.
  const identity = async ({ disk }: Place): Promise<string> => {
    if (disk === undefined) throw new Error('it has no disk');
    return (await readIdentity(disk.copy()))?.storeId ?? '';
  };

  const mark = async ({ disk }: Place): Promise<Uint8Array | undefined> => {
    if (disk === undefined) throw new Error('it has no disk');
    return disk.copy().get(incompleteKey);
  };

  for (const power of [true, false]) {
    await t.test(`goes on after a ${power ? 'power cut' : 'kill'}`, async (t) => {
      const { chain, lost } = await broken(5, 'ChunksStored', ({ cluster }, place) => {
        cluster.crash(place, power);
      });
      await chain.until(() => chain.cluster.isDown(lost));
      const before = await identity(lost);
      t.ok(await mark(lost), 'the store says that it is incomplete');
      const hasPart = (await lost.disk?.copy().get(metaKey('transferred'))) !== undefined;
      t.ok(hasPart || power, 'a kill loses no stored chunk');
      for (let i = 0; i < 7; i += 2) await chain.del(`key-${i}`);
      for (let i = 0; i < 30; i += 1) await chain.put('other', `${i}`);
      chain.cluster.start(lost);
      const resumed: boolean[] = [];
      await chain.event(lost, 'ViewSeen', () => {
        t.equal(lost.node?.state.incomplete, hasPart);
        lost.node?.events$.subscribe((event) => {
          if (event.type === 'SnapshotBegun')
            resumed.push(event.transferred?.index === event.at.index);
        });
      });
      await chain.serve(2);
      t.same(resumed, [hasPart]);
      t.equal((await identity(lost)) === before, hasPart, 'only a store without a part is emptied');
      await t.resolves(chain.compare());
      t.equal(await mark(lost), undefined, 'it is whole');
    });
  }

  await t.test(
    'comes to its end, or begins anew, when its sender has been restarted',
    async (t) => {
      let wasIncomplete = false;
      const { chain, lost } = await broken(8, 'SnapshotBegun', ({ cluster, head }, place) => {
        wasIncomplete = place.node?.state.incomplete === true;
        cluster.crash(head, true);
        cluster.start(head);
      });
      t.ok(wasIncomplete);
      await chain.serve(2);
      t.equal(lost.node?.state.incomplete, false);
      await t.resolves(chain.compare());
    },
  );
});

t.test('a base that was being made when the process ended is no base', async (t) => {
  const chain = new Chain(12);
  await chain.serve(2);
  await chain.write(40);
  const { head } = chain;
  const at = (): number => head.node?.state.kept.base.id.index ?? 0;
  await chain.until(() => at() > 10);
  const known = at();
  for (let i = 0; i < 60 && at() === known; i += 1) await chain.write(1);
  chain.cluster.crash(head, true);
  chain.cluster.start(head);
  await chain.serve(2);
  await chain.write(20);
  await t.resolves(chain.compare());
});

t.test('R20: a running list keeps its state through a compaction, for a minute', async (t) => {
  const chain = new Chain(5, { logEntriesMax: 80 });
  const pass = (ms: number): Promise<void> => {
    const end = chain.cluster.schedule.now + ms;
    return chain.until(() => chain.cluster.schedule.now >= end);
  };
  await chain.serve(2);
  await chain.write(7);
  const { result } = await chain.range({ limit: 1, hold: true });
  const page = result?.$case === 'range' ? result.value.page : noBytes;
  await chain.write(50);
  await chain.compact(55);
  await pass(5_000);
  const gone = { result: { value: { reason: 'COMPACTED' } } };
  t.match(await chain.range({ page }), gone, 'for other reads the state is compacted');
  const rest = { entries: { length: 6, 0: { value: Buffer.from('value 1') } } };
  t.match(await chain.range({ page, held: true }), { result: { value: rest } });
  await pass(60_000);
  t.match(await chain.range({ page, held: true }), gone);
});

t.test('R31: a node with little room frees deleted keys once a list has let go', async (t) => {
  const chain = new Chain(5, { ...logBoundsDefault, quotaBytes: 1 << 20 });
  await chain.serve(2);
  await chain.write(7);
  await chain.range({ limit: 1, hold: true });
  for (let i = 0; i < 7; i += 1) await chain.del(`key-${i}`);
  await chain.compact(15);
  const compactedAt = chain.cluster.schedule.now;
  await chain.until(() => chain.head.node?.state.space.reading.dataBytes === 0);
  t.ok(chain.cluster.schedule.now - compactedAt < 5_000);
});
