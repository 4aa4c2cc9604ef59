import t from 'tap';
import { toMapKey } from '../../src/base/bytes.js';
import { emptyLedger } from '../../src/chain/ledger/fold.js';
import { CommitChanges, storeDelayMs, unstoredEntriesMax } from '../../src/chain/store/node-log.js';
import { watermarkKey } from '../../src/chain/store/node-store.js';
import { VersionStore } from '../../src/chain/store/version-store.js';
import { EntryId } from '../../src/gen/keychaindb/v1/log.js';
import type { WriteOp } from '../../src/log/engine/engine.js';
import { openLog } from '../../src/log/open-log.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';
import { turns } from '../log/held-engine.js';
import { block } from '../log/support.js';

const key = Buffer.from('key');
const client = toMapKey(Buffer.alloc(16, 7));

/** A store, and the objects, sessions and watermark that each batch has put or deleted. */
async function openChanges() {
  const engine = new MemoryEngine();
  const batches: (readonly WriteOp[])[] = [];
  const write = engine.write.bind(engine);
  engine.write = (ops, options) => {
    batches.push(ops.filter(({ key: of }) => !/^(b|mreceipt)/.test(toMapKey(of))));
    return write(ops, options);
  };
  const { log, records } = await openLog({ engine, fatal: (error) => t.fail(String(error)) });
  const changes = new CommitChanges(records, new VersionStore({ log, records }, { cacheBytes: 0 }));
  batches.length = 0;
  let revision = 0;
  const commit = (text: string, now = 0): void => {
    revision += 1;
    const version = {
      revision,
      index: revision,
      value: Buffer.from(text),
      createRevision: 1,
      version: revision,
      replaced: undefined,
    };
    changes.object(key, version);
    changes.committed(
      {
        ...emptyLedger(),
        watermark: { generation: 1, index: revision },
        historyFrom: 1,
        committedRevision: 0,
      },
      now,
    );
  };
  const stored = async () => {
    await log.settled();
    const mark = await records.get(watermarkKey);
    return mark === undefined ? 0 : EntryId.decode(mark).index;
  };
  return { log, changes, batches, commit, stored };
}

const kinds = (ops: readonly WriteOp[] | undefined): string =>
  (ops ?? [])
    .map(({ type, key: of }) => `${type} ${String.fromCharCode(of[0] ?? 0)}`)
    .sort()
    .join();

t.test('commits are stored when their time is over, and once', async (t) => {
  const { changes, batches, commit, stored } = await openChanges();
  commit('a', 1_000);
  commit('b', 1_050);
  changes.look(1_000 + storeDelayMs - 1);
  t.equal(await stored(), 0);
  changes.look(1_000 + storeDelayMs);
  t.equal(await stored(), 2);
  changes.look(9_000);
  await stored();
  t.equal(batches.length, 1);
});

t.test('commits go with the next block, or alone at the next look', async (t) => {
  const { log, changes, batches, commit } = await openChanges();
  commit('a');
  changes.look(storeDelayMs);
  await turns();
  t.equal(batches.length, 0);
  log.append([block(log.last)]);
  await turns();
  t.same(batches.map(kinds), ['put l,put m,put m']);
  commit('b');
  changes.look(storeDelayMs);
  changes.look(storeDelayMs + 1);
  await turns();
  t.equal(kinds(batches[1]), 'put m,put m');
});

t.test('many commits are stored before their time', async (t) => {
  const { changes, commit, stored } = await openChanges();
  for (let i = 1; i < unstoredEntriesMax; i += 1) commit('a');
  t.notOk(changes.isFull);
  commit('the last');
  changes.look(0);
  t.equal(await stored(), unstoredEntriesMax);
  t.notOk(changes.isFull);
});

t.test('an outcome that is forgotten before it is stored, is not stored', async (t) => {
  const { log, changes, batches } = await openChanges();
  const outcome = { revision: 1, generation: 1, existed: false, index: 0, fingerprint: 0 };
  changes.outcome(client, 1, outcome);
  changes.outcome(client, 2, outcome);
  changes.outcome(client, 1, undefined);
  changes.committed(
    {
      ...emptyLedger(),
      watermark: { generation: 1, index: 2 },
      historyFrom: 1,
      committedRevision: 0,
    },
    0,
  );
  changes.store();
  await log.settled();
  t.equal(kinds(batches[0]), 'put m,put m,put s');
  changes.outcome(client, 2, undefined);
  changes.committed(
    {
      ...emptyLedger(),
      watermark: { generation: 1, index: 3 },
      historyFrom: 1,
      committedRevision: 0,
    },
    0,
  );
  changes.store();
  await log.settled();
  t.equal(kinds(batches[1]), 'del s,put m,put m', 'one that is stored is deleted');
});

t.test('an outcome that was forgotten and came again, stays', async (t) => {
  const { log, changes, batches } = await openChanges();
  const outcome = { revision: 1, generation: 1, existed: false, index: 0, fingerprint: 0 };
  changes.outcome(client, 1, outcome);
  changes.committed(
    {
      ...emptyLedger(),
      watermark: { generation: 1, index: 1 },
      historyFrom: 1,
      committedRevision: 0,
    },
    0,
  );
  changes.store();
  changes.outcome(client, 1, undefined);
  changes.outcome(client, 1, { ...outcome, revision: 2 });
  changes.committed(
    {
      ...emptyLedger(),
      watermark: { generation: 1, index: 2 },
      historyFrom: 1,
      committedRevision: 0,
    },
    0,
  );
  changes.store();
  await log.settled();
  t.equal(kinds(batches.at(-1)?.slice(-3)), 'put m,put m,put s');
});

t.test(
  'R17: nothing is stored of what was committed before a snapshot took its place',
  async (t) => {
    const { changes, commit, stored } = await openChanges();
    commit('a');
    changes.outcome(client, 1, {
      revision: 1,
      generation: 1,
      existed: false,
      index: 0,
      fingerprint: 0,
    });
    changes.forgetAll();
    changes.store();
    changes.look(9_000);
    t.equal(await stored(), 0);
  },
);
