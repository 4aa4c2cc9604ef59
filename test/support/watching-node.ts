import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { nodeDefaults } from '../../src/base/settings.js';
import { commitThrough, cutSuffix, stageBlock } from '../../src/chain/ledger/fold.js';
import type { Ledger } from '../../src/chain/ledger/ledger.js';
import type { ChainInput } from '../../src/chain/protocol/inputs.js';
import { startState } from '../../src/chain/protocol/start.js';
import { CommitChanges } from '../../src/chain/store/node-log.js';
import { versionRecordsOf } from '../../src/chain/store/version-record.js';
import { VersionStore } from '../../src/chain/store/version-store.js';
import { Watches } from '../../src/chain/watches/watches.js';
import {
  type KeyChange,
  type WatchRequest,
  type WatchResponse,
  WatchStart,
} from '../../src/gen/keychaindb/v1/kv.js';
import { ChainRecord, type Envelope } from '../../src/gen/keychaindb/v1/log.js';
import { encodeBlock, payloadChecksum } from '../../src/log/block.js';
import { openLog } from '../../src/log/open-log.js';
import { Tickets } from '../../src/model/auth/tickets.js';
import type { KeyValue } from '../../src/model/operations/key-value.js';
import { deletion, put } from '../../src/model/operations/put.js';
import { type LogRecord, revisionAfter } from '../../src/model/operations/records.js';
import { txnRequestOf } from '../../src/model/operations/transaction.js';
import { txn } from '../../src/model/operations/txn.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';
import { keysOfMap } from '../../tools/lab/chain/keys-of-map.js';
import { identityOf } from '../../tools/lab/chain/pure-node.js';
import { FakeChannel } from './fake-channel.js';
import { ManualClock, settled } from './manual-clock.js';
import { timing } from './pure-cluster.js';
import { view } from './views.js';

/* One node with watches. The test writes, commits and cuts entries. */

const limits = { keyBytesMax: 64, valueBytesMax: 1 << 20 };

const give = (): void => undefined;

function blockOf(ledger: Ledger, records: readonly LogRecord[]) {
  let { revision } = ledger;
  const entries = records.map((record, place): Envelope => {
    revision = revisionAfter(revision, record);
    const index = ledger.last.index + 1 + place;
    const payload = ChainRecord.encode({ record }).finish();
    return {
      ...{ generation: 1, index, at: index, request: undefined, trace: new Uint8Array(0) },
      ...{ payload, revision, checksum: payloadChecksum(payload), isGroup: false },
    };
  });
  return encodeBlock({ chainId: 1, previous: ledger.last, entries });
}

export async function openNode(usage?: { heldBytes(): number; limitBytes: number }) {
  const fatal = (error: unknown) => t.fail(String(error));
  const { log, records } = await openLog({ engine: new MemoryEngine(), fatal });
  const clock = new ManualClock();
  const state = startState(identityOf('a'), 1, timing, 0);
  state.active = view(1, 'a');
  state.readLeaseUntil = Number.POSITIVE_INFINITY;
  const history = new VersionStore({ log, records }, { cacheBytes: 0 });
  const changes = new CommitChanges(records, history);
  const toCore = (input: ChainInput): void =>
    input.type === 'DamageFound' ? void t.fail(input.what) : give();
  const tickets = new Tickets(() => state.ledger, clock, nodeDefaults.authTokenTtl);
  const watches = new Watches({ state, log, history, clock, tickets, usage, give: toCore });
  const { ledger } = state;
  const objects = new Map<string, KeyValue>();

  const stage = (records: readonly LogRecord[]): void => {
    const block = blockOf(ledger, records);
    log.append([block], versionRecordsOf);
    stageBlock(ledger, block);
  };
  /** One entry deletes all keys. */
  const deleteAll = (): void => {
    const request = txnRequestOf({ success: [{ deleteRange: { prefix: '' } }] });
    stage([txn.decide(request, ledger.revision + 1, { keys: keysOfMap(objects) }, limits).record]);
    objects.clear();
  };
  /** Puts values, or deletes keys: an entry each. The block is staged. */
  const writeAll = (
    all: readonly (readonly [name: string, value?: string | undefined])[],
  ): void => {
    let { revision } = ledger;
    const records = all.map(([name, value], place) => {
      const key = Buffer.from(name);
      const found = { keys: keysOfMap(objects) };
      const { record } =
        value === undefined
          ? deletion.decide({ key, request: undefined }, revision + 1, found, limits)
          : put.decide(
              { key, value: Buffer.from(value), request: undefined },
              revision + 1,
              found,
              limits,
            );
      revision = revisionAfter(revision, record);
      const index = ledger.last.index + 1 + place;
      if (record.$case !== 'put') objects.delete(name);
      else objects.set(name, { ...record.value, modRevision: revision, index });
      return record;
    });
    stage(records);
  };
  const write = (name: string, value?: string): void => writeAll([[name, value]]);
  /** Everything in the log is on the disk. */
  const sync = async (): Promise<void> => {
    await log.settled();
    ledger.synced = log.synced;
    watches.committed();
    await quiet();
  };
  const commit = async (): Promise<void> => {
    await sync();
    commitThrough(ledger, ledger.last, changes);
    watches.committed();
    await quiet();
  };
  /** A view change takes the staged entries back. */
  const cut = (): void => {
    log.cut(ledger.watermark);
    cutSuffix(ledger, ledger.watermark);
  };
  return { clock, state, log, history, watches, write, writeAll, deleteAll, sync, commit, cut };
}

type Node = Awaited<ReturnType<typeof openNode>>;

/** Every promise has gone on, also those that wait for the engine. */
export async function quiet(): Promise<void> {
  for (let turn = 0; turn < 20; turn += 1) {
    await settled();
    await new Promise<void>((resolve) => setImmediate(resolve));
  }
}

/** A client's stream at a node. */
export function streamAt({ watches }: Node, isOfProxy = false) {
  const client = { message: () => undefined, closed: () => undefined };
  const channel = new FakeChannel<WatchResponse, WatchRequest>('client', client);
  const handler = watches.accept(Object.assign(channel, { isOfProxy }));
  const start = async (...asked: readonly Partial<WatchStart>[]): Promise<void> => {
    const all = { from: Buffer.of(), to: Buffer.of(), prefix: Buffer.of() };
    const watches = asked.map((each) => {
      const keys = each.key === undefined ? all : undefined;
      return { ...WatchStart.decode(noBytes), id: 1, keys, ...each };
    });
    handler.message({ start: watches, cancel: [], progress: [] });
    await quiet();
  };
  const of = (id: number): readonly WatchResponse[] =>
    channel.sent.filter(({ ids }) => ids.includes(id));
  return {
    channel,
    start,
    cancel: (id: number) => handler.message({ start: [], cancel: [id], progress: [] }),
    /** Asks how far a watch has come. */
    ask: async (id = 1): Promise<void> => {
      handler.message({ start: [], cancel: [], progress: [id] });
      await quiet();
    },
    /** The answers to `ask`. */
    answers: (id = 1) => of(id).flatMap(({ progress, revision }) => (progress ? revision : [])),
    /** Sends a sign of life. */
    beat: () => handler.message({ start: [], cancel: [], progress: [] }),
    /** The changes for a watch, as text. */
    told: (id = 1) => of(id).flatMap(({ changes }) => changes.map(textOf)),
    /** How far the watch has come. */
    through: (id = 1) => of(id).at(-1)?.revision,
    error: (id = 1) => of(id).at(-1)?.error,
  };
}

/** A change as text, e.g. `2 a=1`, `3 -a`. */
export function textOf({ key, value, revision, deleted, previous }: KeyChange): string {
  const before = previous === undefined ? '' : ` after ${Buffer.from(previous.value)}`;
  const text = Buffer.from(value).subarray(0, 8);
  return `${revision} ${deleted ? `-${Buffer.from(key)}` : `${Buffer.from(key)}=${text}`}${before}`;
}
