import { Readable } from 'node:stream';
import t from 'tap';
import { noBytes } from '../../../src/base/bytes.js';
import {
  continuationOf,
  continued,
  type SurvivingLog,
} from '../../../src/copy/backup/continuation.js';
import { ChainRecord, EntryId, Envelope } from '../../../src/gen/keychaindb/v1/log.js';
import type { LogBlock } from '../../../src/log/event-log.js';
import {
  type LogRecord,
  leap,
  leapRecord,
  revisionAfter,
} from '../../../src/model/operations/records.js';

const put = (key: string, bytes = 1): LogRecord => ({
  $case: 'put',
  value: {
    key: Buffer.from(key),
    value: Buffer.alloc(bytes),
    createRevision: 2,
    version: 1,
    replaced: undefined,
  },
});
const del = (key: string): LogRecord => ({
  $case: 'delete',
  value: { key: Buffer.from(key), existed: true, replaced: undefined },
});
const grant: LogRecord = {
  $case: 'leaseGranted',
  value: { id: '7', ttlSeconds: 9, fingerprint: 0 },
};
const idOf = (index: number): EntryId => ({ generation: 1, index });

/** Each record is a block. The first change makes revision 2. */
function logOf(
  records: readonly LogRecord[],
  { dropped = 0, committed = records.length } = {},
): SurvivingLog {
  let revision = 1;
  const blocks = records.map((record, before): LogBlock => {
    revision = revisionAfter(revision, record);
    const [end, payload] = [idOf(before + 1), ChainRecord.encode({ record }).finish()];
    const entries = [{ ...Envelope.decode(noBytes), ...end, revision, payload }];
    return { bytes: noBytes, chainId: 1, previous: idOf(before), end, entries };
  });
  return {
    ...{ dir: 'old', clusterId: 'aa', start: idOf(dropped) },
    identity: { kind: 'node' },
    get: async () => EntryId.encode(idOf(committed)).finish(),
    loss: async () => undefined,
    lastIndex: async () => blocks.length,
    blockOf: async (index) => (index > dropped ? blocks[index - 1] : undefined),
    blocks: (from) => Readable.from(blocks.slice(from - 1)),
  };
}

/** Continues a backup of revision 3, which has the keys a and b. */
async function after(log: SurvivingLog, toRevision?: number): Promise<string> {
  const parts = Readable.from([
    { $case: 'begin', value: { clusterId: Buffer.of(0xaa) } },
    { $case: 'end', value: { revision: 3, keys: 2 } },
  ]);
  const words: string[] = [];
  for await (const { $case, value } of continued(parts, await continuationOf(log, toRevision))) {
    if ($case === 'keys') {
      words.push(...value.put.map(({ key }) => `+${Buffer.from(key)}`));
      words.push(...value.deleted.map((key) => `-${Buffer.from(key)}`));
    }
    if ($case === 'end') words.push(`@${value.revision} keys=${value.keys} leases=${value.leases}`);
  }
  return words.join(' ');
}

const saved = [put('a'), put('b')];
const records = [...saved, grant, del('a'), put('a'), put('c'), del('c')];

t.test('the committed entries after a backup are applied, through any revision', async (t) => {
  t.equal(await after(logOf(records)), '+a -c @7 keys=2 leases=1');
  t.equal(await after(logOf(records), 4), '-a @4 keys=1 leases=1');
  t.equal(await after(logOf(records), 3), '@3 keys=2 leases=1', 'a lease makes no revision');
  const staged = logOf(records, { committed: 6 });
  t.equal(await after(staged), '+a +c @6 keys=3 leases=1');
  t.match(await continuationOf(staged), { uncertain: 1, lastRevision: 7 });
  const large = logOf([...saved, put('c', 1_200_000), del('c')]);
  t.equal(await after(large), '+c -c @5 keys=2 leases=0', 'in several parts');
  const leaping = logOf([...saved, leapRecord(3), put('c')]);
  t.equal(await after(leaping), `+c @${leap + 4} keys=3 leases=0`);
  const shortest = logOf([grant, ...records], { dropped: 2 });
  t.match(await after(shortest), '@7', 'the log begins with the saved revision');
});

t.test('a key that a transaction deletes and puts is counted once', async (t) => {
  const [key, replaced] = [Buffer.from('a'), { revision: 2, index: 1 }];
  const value = { key, value: noBytes, createRevision: 4, version: 1, replaced };
  const changes = [{ change: { $case: 'put', value } } as const];
  const record = { succeeded: true, fingerprint: 1, changes, deletedRanges: [] };
  const txn: LogRecord = { $case: 'txn', value: record };
  t.equal(await after(logOf([...saved, txn])), '+a @4 keys=2 leases=0');
});

t.test('a log that lacks an entry in its middle or at its end restores nothing', async (t) => {
  const log = logOf(records);
  for (const lost of [2, 3, 5, 7]) {
    const blocks = (from: number) =>
      Readable.from(log.blocks(from)).filter(({ end }) => end.index !== lost);
    await t.rejects(after({ ...log, blocks }), new RegExp(`lost the committed entry ${lost}`));
    if (lost === 7)
      t.match(await after({ ...log, blocks }, 5), '@5', 'what precedes the gap is whole');
  }
});

t.test('a log that does not fit the backup is refused with the reason', async (t) => {
  const log = logOf(records);
  await t.rejects(after({ ...log, clusterId: 'bb' }), /cluster bb, and the backup to cluster aa/);
  await t.rejects(after({ ...log, identity: { kind: 'coordinator' } }), /of a coordinator/);
  const damaged = { ...log, loss: async () => 'it ends early' };
  await t.rejects(after(damaged), /has lost data: it ends early.*--to-revision 7/);
  t.match(await after(damaged, 7), '@7');
  await t.rejects(after(log, 8), /committed through revision 7/);
  await t.rejects(after(log, 2), /take an older backup/);
  for (const dropped of [2, 3, 5]) await t.rejects(after(logOf(records, { dropped })), /a gap/);
  await t.rejects(after(logOf(records, { committed: 1 })), /ends before revision 3/);
  await t.rejects(after(logOf(records, { committed: 8 })), /lost the committed entry 8/);
  await t.rejects(after(logOf([])), /no committed entries/);
  await t.rejects(after(logOf([put('a'), leapRecord(2), put('c')])), /in a recovery/);
});
