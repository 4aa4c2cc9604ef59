import assert from 'node:assert';
import t, { type Test } from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { KeychainError } from '../../src/base/errors.js';
import { systemRandom } from '../../src/base/random.js';
import { nodeDefaults } from '../../src/base/settings.js';
import {
  partOfKeys,
  partOfLease,
  partOfUsers,
} from '../../src/chain/protocol/divergence/doubts.js';
import {
  disputeOf,
  messageOf,
  type StatePart,
} from '../../src/chain/protocol/divergence/findings.js';
import { type NodeHandle, startNode } from '../../src/chain/runtime.js';
import { Standing } from '../../src/gen/keychaindb/v1/coordinator.js';
import {
  CompactRequest,
  GetAuthRequest,
  GetLeaseRequest,
  GetRequest,
  GrantLeaseRequest,
  RangeRequest,
} from '../../src/gen/keychaindb/v1/kv.js';
import { KeyValue } from '../../src/gen/mvccpb/kv.js';
import { blockKey, leaseKey, markerPrefix, versionKey } from '../../src/log/engine/keys.js';
import { seal, unseal } from '../../src/log/engine/record.js';
import type { EventLog } from '../../src/log/event-log.js';
import { openLog } from '../../src/log/open-log.js';
import type { Records } from '../../src/log/records.js';
import { rangeOfName } from '../../src/model/operations/key-range.js';
import type { Asked } from '../../src/model/operations/operation.js';
import { type Transaction, txnRequestOf } from '../../src/model/operations/transaction.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';
import { identityOf } from '../../tools/lab/chain/pure-node.js';
import { FakeChannel, FakeDialer } from '../support/fake-channel.js';
import { ManualClock } from '../support/manual-clock.js';
import { promise, timing } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

/* R18 at a node that serves alone: its scrub, and the requests that it refuses while a part is in doubt. */

const intervalMs = 2_000;
const long = 'a value that the block leaves to its version record'.padEnd(99);

/** Ticks fall on fractions of a millisecond, and a wall clock has none. */
class WholeClock extends ManualClock {
  override wall(): number {
    return Math.floor(super.wall());
  }
}

class Alone {
  readonly engine = new MemoryEngine();
  readonly clock = new WholeClock();
  node!: NodeHandle;
  log!: EventLog;
  records!: Records;

  async start(t: Test): Promise<this> {
    const { engine, clock } = this;
    const fatal = (error: unknown): void => void t.fail(String(error));
    ({ log: this.log, records: this.records } = await openLog({ engine, fatal }));
    this.node = await startNode({
      ...{ identity: identityOf('a'), chainId: 1, clock, random: systemRandom, join: false, fatal },
      ...{
        peers: new FakeDialer(),
        probes: new FakeDialer(),
        links: new FakeDialer(),
        settings: { ...nodeDefaults, objectCacheBytes: 0, compareInterval: intervalMs },
      },
      timing: { ...timing, electionMs: 300 },
      log: this.log,
      records: this.records,
      coordinators: { addresses: () => [], dialer: new FakeDialer() },
    });
    const peer = new FakeChannel('b', { message: () => undefined, closed: () => undefined });
    const value = view(1, 'a');
    this.node.acceptPeer(peer).message({ header: undefined, message: { $case: 'view', value } });
    await this.pass(2 * promise);
    return this;
  }

  async pass(milliseconds: number): Promise<void> {
    for (let left = milliseconds; left > 0; left -= 50) {
      await this.clock.pass(50);
      await new Promise(setImmediate);
    }
  }

  /** Gives up after the longest rest of a scrub. */
  async passUntil(happened: () => unknown): Promise<void> {
    for (let ms = 0; !happened() && ms < 25_000; ms += 50) await this.pass(50);
  }

  /** 'ok', or the reason of the refusal. */
  async ask(operation: Asked): Promise<string> {
    const answer = this.node.execute({ id: 1, timeoutMs: 90, trace: noBytes, operation });
    await this.pass(150);
    const { result } = await answer;
    return result?.$case === 'error' ? result.value.reason : 'ok';
  }

  txn(transaction: Transaction): Promise<string> {
    return this.ask({ $case: 'txn', value: txnRequestOf(transaction) });
  }

  get(key: string, local = false): Promise<string> {
    const value = { ...GetRequest.decode(noBytes), key: Buffer.from(key), local };
    return this.ask({ $case: 'get', value });
  }

  range(prefix: string): Promise<string> {
    const keys = { prefix: Buffer.from(prefix) };
    return this.ask({ $case: 'range', value: { ...RangeRequest.decode(noBytes), ...keys } });
  }

  lease(id: string): Promise<string> {
    return this.ask({ $case: 'getLease', value: { ...GetLeaseRequest.decode(noBytes), id } });
  }

  async compact(revision: number): Promise<void> {
    await this.ask({ $case: 'compact', value: { ...CompactRequest.decode(noBytes), revision } });
    await Promise.all([this.node.reclaim(), this.pass(200)]);
  }

  /** Holds the next read of the log while `meanwhile` runs. */
  async holdRead(meanwhile: () => Promise<void>): Promise<void> {
    const { log } = this;
    const read = log.readFromDisk.bind(log);
    let release: (() => void) | undefined;
    log.readFromDisk = async (...range) => {
      log.readFromDisk = read;
      await new Promise<void>((resolve) => {
        release = resolve;
      });
      return read(...range);
    };
    await this.passUntil(() => release);
    assert(release, 'no scrub reads the log');
    await meanwhile();
    release();
  }

  /** Changes the value of a version, with its checksum. */
  alter(record: Uint8Array, more = ''): void {
    const object = KeyValue.decode(unseal(record, this.engine.peek(record) ?? noBytes));
    const value = Buffer.from(`?${String(object.value).slice(1)}${more}`);
    this.engine.replace(record, seal(record, KeyValue.encode({ ...object, value }).finish()));
  }

  tie(part: StatePart): void {
    const { state } = this.node;
    const sides = { epoch: 1, voters: [], allies: [], rivals: ['b/00'], isChosen: false };
    const dispute = disputeOf(messageOf({ ...part, ...sides }), 0);
    state.findings = { ...state.findings, disputes: [{ ...dispute, standing: Standing.TIED }] };
  }
}

const version = (entry: number, key: string) => versionKey(entry, Buffer.from(key), false);

/** The base has entry 1 (`old`). Entry 3 has a past version, 4 and 5 newest ones, and 6 grants lease 7. */
async function filled(t: Test, ttlSeconds = 10): Promise<Alone> {
  const a = await new Alone().start(t);
  t.teardown(() => a.node.close());
  const put = (put: string, value: string) => a.txn({ success: [{ put, value }] });
  await put('old', 'v');
  await put('other', 'v');
  for (const [key = '', value = ''] of [
    ['short', 'past'],
    ['short', 'now'],
    ['long', long],
  ]) {
    await put(key, value);
  }
  const grant = { ...GrantLeaseRequest.decode(noBytes), id: '7', ttlSeconds };
  await a.ask({ $case: 'grantLease', value: grant });
  await a.compact(3);
  t.equal(a.node.state.kept.base.id.index, 1);
  return a;
}

t.test('a whole store passes its scrubs, and remembers when', async (t) => {
  const a = await filled(t);
  await a.pass(2 * intervalMs);
  const { damage, checkedAt } = a.node.state.findings;
  t.equal(damage, undefined);
  t.ok(checkedAt > intervalMs);
  await a.node.close();
  await a.start(t);
  t.equal(a.node.state.findings.checkedAt, checkedAt);
});

const marker = ({ engine }: Alone) => engine.durableKeys.find(([it]) => it === markerPrefix[0]);

const damagedTable = () => Promise.reject(new KeychainError('CORRUPT', 'a table is damaged'));

/** What happens to the store, what the scrub says, and the key that must be refused afterwards. */
const faults: readonly (readonly [string, (a: Alone) => unknown, RegExp, string?])[] = [
  ['a flipped past version', (a) => a.engine.flipByte(version(3, 'short'), 3), /a\/3\/short/],
  ['a lost past version', (a) => a.engine.lose(version(3, 'short')), /key short/, 'short'],
  ['a flipped old block', (a) => a.engine.flipByte(blockKey(2), 3), /l\/2/],
  ['a lost old block', (a) => a.engine.lose(blockKey(3)), /gap/],
  ['a flipped marker', (a) => a.engine.flipByte(marker(a) ?? noBytes, 1), /record b/],
  ['a damaged table', (a) => Object.assign(a.engine, { verify: damagedTable }), /a table/],
  ['a lost lease', (a) => a.engine.lose(leaseKey('7')), /lease 7/],
  ['a lost version at the base', (a) => a.engine.lose(version(1, 'old')), /missing/, 'old'],
  ['a longer version at the base', (a) => a.alter(version(1, 'old'), '?'), /key old/, 'old'],
  ['an altered short value', (a) => a.alter(version(4, 'short')), /key short/, 'short'],
  ['an altered long value', (a) => a.alter(version(5, 'long')), /key long/, 'long'],
];

for (const [name, harm, said, refused] of faults) {
  t.test(`a scrub finds ${name}, and other keys are still served`, async (t) => {
    const a = await filled(t);
    harm(a);
    await a.pass(2 * intervalMs);
    t.match(a.node.state.findings.damage?.what, said);
    if (refused !== undefined) t.equal(await a.get(refused, true), 'CORRUPT');
    t.equal(await a.get('other'), 'ok');
  });
}

t.test('a scrub reads the versions at the base behind many newer keys', async (t) => {
  const a = await filled(t);
  for (const prefix of 'abc') {
    const success = Array.from({ length: 100 }, (_, i) => ({ put: `${prefix}${i}`, value: '' }));
    t.equal(await a.txn({ success }), 'ok');
  }
  a.engine.lose(version(1, 'old'));
  await a.pass(2 * intervalMs);
  t.match(a.node.state.findings.damage?.what, /old is missing/);
});

const faultsAfterEntry2: typeof faults = [
  ['a lost block', (a) => a.engine.lose(blockKey(5)), /gap/],
  ['an altered value', (a) => a.alter(version(4, 'short')), /key short/],
  ['a lost lease', (a) => a.engine.lose(leaseKey('7')), /lease 7/],
];

for (const [name, harm, said] of faultsAfterEntry2) {
  t.test(`a scrub that a compaction overtakes still finds ${name}`, async (t) => {
    const a = await filled(t, 100);
    const { checkedAt } = a.node.state.findings;
    await a.holdRead(async () => {
      await a.compact(4);
      t.equal(a.log.start.index, 2);
      harm(a);
    });
    await a.passUntil(() => a.node.state.findings.damage);
    t.match(a.node.state.findings.damage?.what, said);
    t.equal(a.node.state.findings.checkedAt, checkedAt);
  });
}

t.test('a scrub goes on to the base when compactions outrun each fold', async (t) => {
  const a = await filled(t);
  const outrun = async () => {
    for (const value of 'xyz') await a.txn({ success: [{ put: 'other', value }] });
    await a.compact(a.node.state.ledger.committedRevision);
  };
  await a.holdRead(outrun);
  await a.holdRead(outrun);
  a.log.readFromDisk = () => Promise.reject(new Error('a third fold'));
  a.engine.lose(version(1, 'old'));
  await a.passUntil(() => a.node.state.findings.damage);
  t.match(a.node.state.findings.damage?.what, /old is missing/);
});

t.test('a restart does not serve a value that contradicts the log', async (t) => {
  const a = await filled(t);
  a.alter(version(4, 'short'));
  await a.pass(2 * intervalMs);
  await a.node.close();
  await a.start(t);
  t.equal(await a.get('short'), 'CORRUPT');
  t.match(a.node.state.findings.damage?.what, /key short/);
});

t.test('a tie about a key refuses exactly what depends on that key', async (t) => {
  const a = await filled(t);
  a.tie(partOfKeys(rangeOfName('short')));
  const put = (key: string) => [{ put: key, value: 'new' }];
  const backup = { ...GetAuthRequest.decode(noBytes), save: true };
  const refused = [
    await a.get('short'),
    await a.range('s'),
    await a.txn({ compare: [{ key: 'short', version: 2 }], success: put('other') }),
    await a.txn({ compare: [{ keys: { prefix: 's' }, version: 2 }] }),
    await a.txn({ success: [{ append: 'short', value: 'x' }] }),
    await a.txn({ success: [{ deleteRange: { prefix: 's' } }] }),
    await a.ask({ $case: 'readTxn', value: txnRequestOf({ success: [{ get: 'short' }] }) }),
    await a.ask({ $case: 'getAuth', value: backup }),
  ];
  t.same(new Set(refused), new Set(['COPIES_DIFFER']));
  const served = [
    await a.get('other'),
    await a.get('short', true),
    await a.range('o'),
    await a.lease('7'),
    await a.txn({ compare: [{ key: 'other', version: 1 }], success: put('other') }),
    await a.txn({ success: put('short') }),
  ];
  t.same(new Set(served), new Set(['ok']));
});

t.test('a lease that is in doubt is neither used nor expired', async (t) => {
  const a = await filled(t);
  a.tie(partOfLease('7'));
  t.equal(await a.lease('7'), 'COPIES_DIFFER');
  t.equal(await a.txn({ success: [{ put: 'k', value: '', lease: '7' }] }), 'COPIES_DIFFER');
  t.equal(await a.lease('8'), 'LEASE_NOT_FOUND');
  await a.pass(12_000);
  t.ok(a.node.state.ledger.leases.granted.has('7'));
});

t.test('while the users are in doubt, only the question for them is answered', async (t) => {
  const a = await filled(t);
  a.tie(partOfUsers);
  t.equal(await a.get('other'), 'COPIES_DIFFER');
  t.equal(await a.txn({ success: [{ put: 'k', value: '' }] }), 'COPIES_DIFFER');
  const summary = { ...GetAuthRequest.decode(noBytes), summary: true };
  t.equal(await a.ask({ $case: 'getAuth', value: summary }), 'ok');
});
