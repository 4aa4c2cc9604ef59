import { authorText } from '../../src/base/author-text.js';
import { fromMapKey, toHex } from '../../src/base/bytes.js';
import { KeychainError } from '../../src/base/errors.js';
import { filled, shown, timeOf } from '../../src/base/output-text.js';
import { revisionOf } from '../../src/chain/ledger/fold.js';
import { wallOf } from '../../src/chain/ledger/log-time.js';
import { jsonOf } from '../../src/copy/backup/key-line.js';
import { type Member, RegistryCommand } from '../../src/gen/keychaindb/v1/coordinator.js';
import {
  type Author,
  ChainRecord,
  type Envelope,
  RaftGroup,
  type RequestId,
} from '../../src/gen/keychaindb/v1/log.js';
import type { FolderKind } from '../../src/log/directory/data-folder.js';
import { authorOf } from '../../src/model/operations/author.js';
import { type NameRange, namesOf } from '../../src/model/operations/key-range.js';
import {
  deletedRangesOf,
  detailsOf,
  recordTypes,
  typeOf,
  writeDetails,
  writesOf,
  writeType,
} from '../../src/model/operations/records.js';
import { traceIdOf } from '../../src/rpc/streams/trace-context.js';
import { some } from './progress.js';
import { valueCell } from './value-cell.js';

/** The content of an entry, for people and filters. */
export interface EntryView {
  readonly entry: Envelope;
  readonly type: EntryType;
  /** The key of the one write, or the id of the member that is named; undefined if there is none. */
  readonly name: Uint8Array | undefined;
  readonly value: Uint8Array | undefined;
  /** The other fields of the payload, as they stand in JSON. */
  readonly rest: Readonly<Record<string, unknown>>;
  /** The writes of an entry that may have several, each as if it were an entry of its own. */
  readonly writes?: readonly EntryView[];
  /** Large deletions, which name no keys. */
  readonly deleted?: readonly RangeView[];
  readonly author?: Author | undefined;
}

export interface RangeView extends NameRange {
  /** The number of keys that it deletes. */
  readonly keys: number;
}

/** Writes that one row lists. */
const listedMax = 3;

export const coordinatorTypes = [
  ...['create-cluster', 'add-member', 'remove-member', 'register', 'evict', 'start-sync'],
  ...['start-join', 'promote', 'reinstate', 'leader', 'drain-member', 'change-group'],
  ...['reorder-chain', 'recover-chain', 'set-chain-length'],
  ...['raise-records', 'note-progress'],
] as const;

export type EntryType = string;

export function typesOf(kind: FolderKind): readonly EntryType[] {
  return kind === 'node' ? recordTypes : coordinatorTypes;
}

/** Throws CORRUPT if the payload can't be decoded. */
export function viewOf(kind: FolderKind, entry: Envelope): EntryView {
  try {
    return kind === 'node' ? nodeView(entry) : coordinatorView(entry);
  } catch (error) {
    const message = `entry ${entry.index} of generation ${entry.generation}: its payload can't be decoded`;
    throw new KeychainError('CORRUPT', message, {}, error);
  }
}

function nodeView(entry: Envelope): EntryView {
  const { record } = ChainRecord.decode(entry.payload);
  if (record === undefined) throw new Error('a record that this version does not know');
  const author = authorOf(entry, record);
  const writes = writesOf(record).map((write): EntryView => {
    const { key, value } = write;
    return { entry, type: writeType(write), name: key, value, rest: writeDetails(write), author };
  });
  const type = typeOf(record);
  // A put and a delete are the one write that they make.
  const [write] = writes;
  if (write?.type === type) return write;
  const deleted = deletedRangesOf(record).map((range) => ({ ...namesOf(range), keys: range.keys }));
  const view = { ...plainView(entry, type, detailsOf(record)), deleted, author };
  return write === undefined ? view : { ...view, writes };
}

/** The writes of an entry, or the entry itself if it is one. */
export function partsOf(view: EntryView): readonly EntryView[] {
  return view.writes ?? [view];
}

/** The deletion of one key within a large deletion, as an entry of its own. */
export function deletionIn({ entry, author }: EntryView, name: Uint8Array): EntryView {
  return { entry, type: 'delete', name, value: undefined, rest: { existed: true }, author };
}

function coordinatorView(entry: Envelope): EntryView {
  if (entry.isGroup) return groupView(entry);
  // A leader begins its term with an entry of its own, without a command (Raft §8).
  if (entry.payload.byteLength === 0) return plainView(entry, 'leader', {});
  const { command } = RegistryCommand.decode(entry.payload);
  switch (command?.$case) {
    case 'createCluster': {
      const { clusterId, chainId } = command.value;
      return plainView(entry, 'create-cluster', { clusterId: toHex(clusterId), chainId });
    }
    case 'addMember': {
      const { id, address, spare, expectedEpoch } = command.value;
      const rest = { address, ...(spare ? { spare } : {}), ...epochOf(expectedEpoch) };
      return member(entry, 'add-member', id, rest);
    }
    case 'removeMember':
    case 'noteLeaving':
    case 'drainMember': {
      const { id, expectedEpoch } = command.value;
      return member(entry, kebab(command.$case), id, epochOf(expectedEpoch));
    }
    case 'reorderChain':
    case 'sortChain':
    case 'setChainLength':
    case 'setChainZones':
    case 'setMinCopies': {
      const { expectedEpoch, ...settings } = command.value;
      return plainView(entry, kebab(command.$case), { ...settings, ...epochOf(expectedEpoch) });
    }
    case 'addWitness':
    case 'readmitMember':
    case 'promoteLearner':
    case 'noteCopy': {
      const { id, ...rest } = command.value;
      return member(entry, kebab(command.$case), id, rest);
    }
    case 'admitServer': {
      const { name = '', memberId = '', address = '' } = command.value.hello ?? {};
      return member(entry, 'admit-server', name, { memberId, address });
    }
    case 'changeEtcdMember': {
      const { id, change } = command.value;
      const fields = change?.$case === 'address' ? { address: change.value } : change?.value;
      return plainView(entry, 'change-etcd-member', {
        number: id,
        change: change?.$case ?? '',
        ...fields,
      });
    }
    case 'addFounders':
      return plainView(entry, 'add-founders', {
        ids: command.value.founders.map(({ id }) => id).join(),
      });
    case 'noteServers':
      return plainView(entry, 'note-servers', {});
    case 'recoverChain': {
      const { id, lostIds, expectedEpoch } = command.value;
      return member(entry, 'recover-chain', id, { lostIds, ...epochOf(expectedEpoch) });
    }
    case 'register': {
      const { id, incarnation, storeId, address, keepsPlace } = command.value;
      const rest = { incarnation, storeId: toHex(storeId), address, keepsPlace };
      return member(entry, 'register', id, rest);
    }
    case 'changeView': {
      const { expectedEpoch, change, cause, evidence } = command.value;
      if (change === undefined) throw new Error('a change that this version does not know');
      const { id, incarnation } = change.value;
      const why = cause === undefined ? {} : { cause, evidence };
      return member(entry, kebab(change.$case), id, { ...why, incarnation, expectedEpoch });
    }
    case 'raiseRecords': {
      const { records, expectedEpoch } = command.value;
      return plainView(entry, 'raise-records', { records, expectedEpoch });
    }
    case 'noteProgress': {
      const { lineage, committed, served } = command.value;
      return plainView(entry, 'note-progress', { lineage, committed, served });
    }
    case undefined:
      throw new Error('a command that this version does not know');
  }
}

/** The coordinators from this entry on. */
function groupView(entry: Envelope): EntryView {
  const { members, removed } = RaftGroup.decode(entry.payload);
  const named = members.map(({ id, learner }) => (learner ? `${id} (learner)` : id));
  return plainView(entry, 'change-group', { members: named, removed });
}

/** Empty for a command that is valid in any epoch. */
function epochOf(expectedEpoch: number): Readonly<Record<string, unknown>> {
  return expectedEpoch === 0 ? {} : { expectedEpoch };
}

function plainView(
  entry: Envelope,
  type: EntryType,
  rest: Readonly<Record<string, unknown>>,
): EntryView {
  return { entry, type, name: undefined, value: undefined, rest };
}

function member(
  entry: Envelope,
  type: EntryType,
  id: Member['id'],
  rest: Readonly<Record<string, unknown>>,
): EntryView {
  return { entry, type, name: new TextEncoder().encode(id), value: undefined, rest };
}

function kebab(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

/** `<client id in hex>:<seq>`; '' if there is no request. */
export function requestText(request: RequestId | undefined): string {
  return request === undefined ? '' : `${toHex(request.clientId)}:${request.seq}`;
}

/** One object a line (docs/log-tools.md). */
export function entryJson(
  kind: FolderKind,
  view: EntryView,
  more: Readonly<Record<string, unknown>> = {},
): string {
  return JSON.stringify({ ...entryObject(kind, view), ...more });
}

export function entryObject(kind: FolderKind, view: EntryView): Readonly<Record<string, unknown>> {
  const { entry } = view;
  const request = requestText(entry.request);
  const traceId = traceIdOf(entry.trace);
  return {
    ...(kind === 'node'
      ? { index: entry.index, revision: revisionOf(entry), epoch: entry.generation }
      : { index: entry.index, term: entry.generation }),
    time: timeOf(wallOf(entry)),
    ...contentObject(kind, view),
    author: view.author,
    ...(request === '' ? {} : { request }),
    ...(traceId === '' ? {} : { traceId }),
  };
}

function contentObject(
  kind: FolderKind,
  { type, name, value, rest, writes }: EntryView,
): Readonly<Record<string, unknown>> {
  return {
    type,
    ...(name === undefined ? {} : jsonOf(kind === 'node' ? 'key' : 'id', name)),
    ...(value === undefined ? {} : jsonOf('value', value)),
    ...rest,
    ...(writes === undefined ? {} : { writes: writes.map((write) => contentObject(kind, write)) }),
  };
}

/** Widths of the columns. They are fixed, because a stream prints each line before it knows the next. */
const columns = {
  index: 10,
  revision: 10,
  generation: 6,
  time: 24,
  type: 16,
  name: 24,
  what: 40,
  by: 24,
};

export function entryHeader(kind: FolderKind): string {
  return kind === 'node'
    ? row(['INDEX', 'REVISION', 'EPOCH', 'TIME', 'TYPE', 'KEY', 'WHAT', 'BY'], 'REQUEST')
    : row(['INDEX', undefined, 'TERM', 'TIME', 'TYPE', 'MEMBER'], 'WHAT');
}

export function entryRow(kind: FolderKind, view: EntryView): string {
  const { entry, type } = view;
  const revision = kind === 'node' ? `${revisionOf(entry)}` : undefined;
  const cells = [
    `${entry.index}`,
    revision,
    `${entry.generation}`,
    timeOf(wallOf(entry)),
    type,
    namesText(view),
  ];
  return kind === 'node'
    ? row([...cells, whatOf(view), byText(view)], requestText(entry.request))
    : row(cells, whatOf(view));
}

export function byText({ author }: EntryView): string {
  return author === undefined ? '' : authorText(author);
}

/** The first and the last key stand for many. */
function namesText(view: EntryView): string {
  const text = (name: string): string => shown(fromMapKey(name), columns.name);
  const ranges = (view.deleted ?? []).map(({ from, to = '' }) => `[${text(from)} ${text(to)})`);
  const keys = partsOf(view).flatMap(({ name }) => (name === undefined ? [] : [name]));
  const all = [...ranges, ...keys];
  const listed = all.length > listedMax ? [all[0], all.at(-1)] : all;
  const texts = listed.map((each = '') =>
    typeof each === 'string' ? each : shown(each, columns.name),
  );
  return texts.join(all.length > listedMax ? ' … ' : ', ');
}

/** A cell that is undefined has no column. */
function row(cells: readonly (string | undefined)[], last: string): string {
  const widths = Object.values(columns);
  const line = cells
    .flatMap((cell, i) => (cell === undefined ? [] : filled(cell, widths[i] ?? 0)))
    .join('  ');
  return `${line}  ${last}`.trimEnd();
}

/** The values if there are some, else the other fields of the entry. */
export function whatOf({ value, rest, writes, deleted = [] }: EntryView): string {
  if (deleted.length > 0 || (writes?.length ?? 0) > listedMax) {
    const puts = writes?.filter((write) => write.value !== undefined).length ?? 0;
    const named = writes?.filter(({ rest }) => rest['existed'] === true).length ?? 0;
    const deletions = deleted.reduce((sum, { keys }) => sum + keys, named);
    const parts = [
      ...(puts > 0 ? [`puts ${some(puts, 'key')}`] : []),
      ...(deletions > 0 || puts === 0 ? [`deletes ${some(deletions, 'key')}`] : []),
    ];
    return parts.join(', ');
  }
  if (writes !== undefined) {
    return writes
      .map((write) => (write.value === undefined ? write.type : whatOf(write)))
      .join(', ');
  }
  if (value !== undefined) return valueCell(value, columns.what);
  const said = Object.entries(rest).filter(([, of]) => of !== '' && of !== false);
  return said.map(([name, of]) => `${name}=${fieldText(of)}`).join(' ');
}

function fieldText(field: unknown): string {
  if (typeof field !== 'object' || field === null || Array.isArray(field)) return String(field);
  return Object.entries(field)
    .map(([name, value]) => `${name}:${String(value)}`)
    .join();
}
