import t from 'tap';
import { noBytes, toMapKey } from '../../src/base/bytes.js';
import { systemClock } from '../../src/base/clock.js';
import { commitThrough, expiredSessionsMax, stageBlock } from '../../src/chain/ledger/fold.js';
import type { ChainInput } from '../../src/chain/protocol/inputs.js';
import { startState } from '../../src/chain/protocol/start.js';
import type { NodeState } from '../../src/chain/protocol/state.js';
import { readWholeBase } from '../../src/chain/store/base.js';
import { BaseBuilder } from '../../src/chain/store/base-builder.js';
import { Compaction, compactionDefault } from '../../src/chain/store/compaction.js';
import { LogSummaries } from '../../src/chain/store/log-summaries.js';
import { CommitChanges } from '../../src/chain/store/node-log.js';
import { RecordChanges } from '../../src/chain/store/record-changes.js';
import { versionRecordsOf } from '../../src/chain/store/version-record.js';
import { VersionStore } from '../../src/chain/store/version-store.js';
import { Outcome, SessionRecord, SnapshotBase } from '../../src/gen/keychaindb/v1/log.js';
import { encodeBlock, type LogBlock } from '../../src/log/block.js';
import { outcomeKey, sessionKey } from '../../src/log/engine/keys.js';
import { openLog } from '../../src/log/open-log.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';
import { SeededRandom } from '../../tools/lab/base/seeded-random.js';
import { identityOf } from '../../tools/lab/chain/pure-node.js';
import { timing } from '../support/pure-cluster.js';
import { history } from '../support/random-history.js';

/** A summary has 16 entries or more. */
const bounds = { ...compactionDefault, logEntriesMax: 16 * 128 };
const failed = (error: unknown) => t.error(error);

interface Plan {
  /** Called before the node starts, with the first tenth of its log. */
  readonly beforeStart?: (state: NodeState) => void;
  /** The compaction starts by itself, at this fill of the log. By default a caller waits for it. */
  readonly fill?: number;
}

/** Commits a random history of three epochs, and compacts it three times. */
async function compact(seed: number, summaryBytes: number, { beforeStart, fill }: Plan = {}) {
  const random = new SeededRandom(seed);
  const { log, records } = await openLog({ engine: new MemoryEngine(), fatal: failed });
  const limits = { bounds: { ...bounds } };
  const state = { ...startState(identityOf('a'), 1, timing, 0), ...limits };
  const { ledger } = state;
  const versions = new VersionStore({ log, records }, { cacheBytes: 0 });
  const summaries = new LogSummaries(bounds, summaryBytes);
  const changes = new CommitChanges(records, versions, summaries);
  const commit = (plain: LogBlock) => {
    const generation = Math.ceil(plain.end.index / 200);
    const entries = plain.entries.map((it) => ({ ...it, generation, clockOffsetMs: it.index }));
    const block = encodeBlock({ ...plain, previous: ledger.last, entries });
    log.append([block], versionRecordsOf);
    stageBlock(ledger, block);
    commitThrough(ledger, block.previous, changes);
    changes.committed(ledger, 0);
    if (random.chance(0.5)) changes.store();
  };
  const blocks = history(random, 300);
  blocks.slice(0, 30).forEach(commit);
  summaries.clear();
  ledger.bytes = ledger.stagedBytes;
  beforeStart?.(state);
  let blocksRead = 0;
  const read = log.read.bind(log);
  log.read = async function* (after) {
    for await (const block of read(after)) {
      blocksRead += 1;
      yield block;
    }
  };
  const give = (input: ChainInput) => {
    if (input.type === 'BaseWritten') state.kept = { ...state.kept, base: input.base };
  };
  const stored = () => changes.stored();
  const parts = {
    state,
    log,
    records,
    versions,
    summaries,
    clock: systemClock,
    stored,
    give,
    failed,
  };
  const compaction = new Compaction(parts, compactionDefault);
  blocks.slice(30).forEach(commit);
  const bases = [];
  for (const share of [0.3, 0.6, 0.95]) {
    ledger.historyFrom = Math.floor(share * ledger.committedRevision);
    if (fill === undefined) await compaction.reclaim();
    else {
      state.bounds.logEntriesMax = (ledger.last.index - state.kept.base.id.index) / fill;
      compaction.tick();
      while (compaction.isRunning) await new Promise(setImmediate);
    }
    bases.push({ mark: state.kept.base, whole: await readWholeBase(records) });
  }
  return { bases, blocksRead, summaries, changes };
}

t.test('summaries give the same bases as the log, from less than half of its blocks', async (t) => {
  for (let seed = 1; seed <= 20; seed += 1) {
    const folded = await compact(seed, 0);
    const summarized = await compact(seed, Infinity);
    t.same(summarized.bases, folded.bases, `seed ${seed}`);
    t.ok(summarized.blocksRead < folded.blocksRead / 2, `${summarized.blocksRead} blocks`);
  }
});

t.test('a compaction folds the blocks whose summaries did not fit into memory', async (t) => {
  const [none, some, all] = [await compact(1, 0), await compact(1, 60e3), await compact(1, 1e9)];
  t.same(some.bases, none.bases);
  t.ok(all.blocksRead < some.blocksRead && some.blocksRead < none.blocksRead);
});

t.test('a full log is compacted by its summaries', async (t) => {
  const [none, all] = [await compact(3, 0, { fill: 1.1 }), await compact(3, 1e9, { fill: 1.1 })];
  t.same(all.bases, none.bases);
  t.ok(all.blocksRead < none.blocksRead / 2);
});

const suspicion = { what: 'damage', outlier: '' };
for (const [name, plan] of Object.entries<Plan>({
  'there is time for it': { fill: 0.9 },
  'the start has loaded a wrong record': { beforeStart: ({ ledger }) => ledger.tokens.set('x', 1) },
  'the store is suspect': {
    beforeStart: (state) => Object.assign(state, { findings: { ...state.findings, suspicion } }),
  },
})) {
  t.test(`a compaction reads every block if ${name}`, async (t) => {
    const [none, all] = [await compact(4, 0, plan), await compact(4, Infinity, plan)];
    t.ok(none.blocksRead > 250);
    t.equal(all.blocksRead, none.blocksRead);
  });
}

t.test('a base frees the summaries before it, and a snapshot frees all', async (t) => {
  const { bases, summaries, changes } = await compact(2, Infinity);
  t.ok((summaries.all[0]?.after ?? 0) >= (bases[2]?.mark.id.index ?? Infinity));
  changes.forgetAll();
  t.same(summaries.all, []);
});

t.test('a summary of many changes ends early', async (t) => {
  const summaries = new LogSummaries(compactionDefault);
  for (let index = 0; index <= 5_000; index += 1) {
    const changes = new RecordChanges();
    changes.lease(String(index), { ttlSeconds: 1 });
    summaries.add(changes, { id: { generation: 1, index }, bytes: index, revision: 1 });
  }
  t.same(
    summaries.all.map(({ changes }) => changes.length),
    [2_048, 2_048],
  );
  const expiry = new RecordChanges();
  for (let id = 0; id < 20_000; id += 1) expiry.lease(String(id), undefined);
  summaries.add(expiry, { id: { generation: 1, index: 5_001 }, bytes: 5_001, revision: 1 });
  t.equal(summaries.all.length, 0, 'a mass expiry gets no summary');
});

t.test('a summary deletes older outcomes, and omits those that came and went', async (t) => {
  const summaries = new LogSummaries(bounds);
  const client = 'c'.repeat(16);
  for (let index = 1; index <= 17; index += 1) {
    const changes = new RecordChanges();
    changes.outcome(client, index, Outcome.decode(noBytes));
    changes.outcome(client, index - 1, undefined);
    summaries.add(changes, { id: { generation: 1, index }, bytes: index, revision: 1 });
  }
  const nameOf = (seq: number) => toMapKey(outcomeKey(Buffer.from(client), seq));
  t.strictSame(summaries.all[0]?.changes, [
    [nameOf(1), undefined],
    [nameOf(17), ''],
  ]);
});

t.test('a base drops answered outcomes, and the expired clients beyond the limit', async (t) => {
  const idOf = (number: number) => Buffer.from(String(number).padStart(16));
  const session = (number: number, expired: boolean) => ({
    key: sessionKey(idOf(number)),
    value: SessionRecord.encode({
      answeredBelow: 5,
      lastAt: 1,
      expired,
      expiredAt: number,
    }).finish(),
  });
  const value = Outcome.encode(Outcome.decode(noBytes)).finish();
  const outcomes = [4, 5].map((seq) => ({ key: outcomeKey(idOf(0), seq), value }));
  const expired = Array.from({ length: expiredSessionsMax + 1 }, (_, at) => session(at + 1, true));
  const records = [session(0, false), ...outcomes, ...expired];
  const builder = new BaseBuilder([], async () => true);
  await builder.begin({ base: SnapshotBase.decode(noBytes), records });
  const kept = new Set((await builder.finish())?.records);
  t.same(
    records.filter((record) => !kept.has(record)),
    [outcomes[0], expired[0]],
  );
});
