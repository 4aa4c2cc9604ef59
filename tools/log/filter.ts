import { isBy } from '../../src/base/author-text.js';
import { toHex } from '../../src/base/bytes.js';
import { KeychainError } from '../../src/base/errors.js';
import { revisionOf } from '../../src/chain/ledger/fold.js';
import { wallOf } from '../../src/chain/ledger/log-time.js';
import type { Envelope } from '../../src/gen/keychaindb/v1/log.js';
import type { FolderKind } from '../../src/log/directory/data-folder.js';
import type { KeySelection } from '../../src/model/operations/key-selection.js';
import { traceIdOf } from '../../src/rpc/streams/trace-context.js';
import { type EntryView, typesOf } from './entry.js';

/** Conditions for the wanted entries; an absent field is no condition. */
export interface FilterFlags {
  readonly keys?: KeySelection | undefined;
  /** First and last entry. */
  readonly from?: number;
  readonly until?: number;
  /** The entries of one revision, or of the first one through the last one. */
  readonly revision?: number;
  readonly fromRevision?: number;
  readonly toRevision?: number;
  /** Any of these authors, as `isBy`. */
  readonly by?: readonly string[];
  readonly epoch?: number;
  readonly term?: number;
  readonly type?: readonly string[];
  readonly request?: { readonly clientId: string; readonly seq: number | undefined };
  readonly trace?: string;
  /** Milliseconds since 1970: at or after `since`, before `before`. */
  readonly since?: number;
  readonly before?: number;
}

/** Ask `envelope` first, since it is cheap: an entry that it turns away needn't be decoded. */
export interface EntryFilter {
  readonly envelope: (entry: Envelope) => boolean;
  /** The entry with only the wanted writes. Undefined: nothing of it is wanted. */
  readonly select: (view: EntryView) => EntryView | undefined;
  /** No later entry is wanted. */
  readonly isOver: (entry: Envelope) => boolean;
  /** Of a key or a member. */
  readonly name: (name: Uint8Array) => boolean;
}

/** Throws BAD_REQUEST if a flag doesn't fit the kind of log. */
export function filterOf(kind: FolderKind, flags: FilterFlags): EntryFilter {
  const { keys, from = 1, until = Number.POSITIVE_INFINITY, request, trace } = flags;
  const generation = generationOf(kind, flags);
  const types = wantedTypes(kind, flags.type);
  const { revision, fromRevision = revision ?? 0, toRevision = revision ?? Infinity, by } = flags;
  refuseInCoordinator(kind, flags);
  if (fromRevision > toRevision)
    throw badFlag('--from-revision', `${fromRevision} lies behind --to-revision, ${toRevision}`);
  const since = flags.since ?? Number.NEGATIVE_INFINITY;
  const before = flags.before ?? Number.POSITIVE_INFINITY;
  const isNamed = (name: Uint8Array | undefined): boolean =>
    keys === undefined || (name !== undefined && keys.has(name));
  return {
    name: isNamed,
    envelope: (entry) =>
      entry.index >= from &&
      entry.index <= until &&
      revisionOf(entry) >= fromRevision &&
      revisionOf(entry) <= toRevision &&
      wallOf(entry) >= since &&
      wallOf(entry) < before &&
      (generation === undefined || entry.generation === generation) &&
      (request === undefined || isFrom(entry, request)) &&
      (trace === undefined || traceIdOf(entry.trace) === trace),
    isOver: (entry) => entry.index > until || revisionOf(entry) > toRevision,
    select: (view) => {
      if (by?.some((name) => isBy(view.author, name)) === false) return undefined;
      const isOfType = types === undefined || types.has(view.type);
      if (view.writes === undefined && !view.deleted?.length)
        return isOfType && isNamed(view.name) ? view : undefined;
      // A transaction that deletes an absent key is no deletion.
      const isWanted = ({ type, name, rest }: EntryView): boolean =>
        isNamed(name) && (isOfType || (types.has(type) && rest['existed'] !== false));
      const writes = view.writes?.filter(isWanted) ?? [];
      const ranges = isOfType || types.has('delete') ? view.deleted : undefined;
      const deleted = ranges?.filter((range) => keys?.overlaps(range) !== false) ?? [];
      return writes.length + deleted.length > 0 ? { ...view, writes, deleted } : undefined;
    },
  };
}

function refuseInCoordinator(
  kind: FolderKind,
  { revision, fromRevision, toRevision, by }: FilterFlags,
): void {
  const given = {
    '--revision': revision,
    '--from-revision': fromRevision,
    '--to-revision': toRevision,
    '--by': by,
  };
  const [flag] = Object.entries(given).find(([, value]) => value !== undefined) ?? [];
  if (kind === 'coordinator' && flag !== undefined)
    throw badFlag(
      flag,
      "this is a coordinator's log: only a node's entries have revisions and authors",
    );
}

function generationOf(kind: FolderKind, { epoch, term }: FilterFlags): number | undefined {
  if (kind === 'node' && term !== undefined) {
    throw badFlag('--term', "this is a node's log: its entries have an epoch");
  }
  if (kind === 'coordinator' && epoch !== undefined) {
    throw badFlag('--epoch', "this is a coordinator's log: its entries have a term");
  }
  return epoch ?? term;
}

function wantedTypes(
  kind: FolderKind,
  types: readonly string[] | undefined,
): ReadonlySet<string> | undefined {
  if (types === undefined) return undefined;
  const known = typesOf(kind);
  const wrong = types.find((type) => !known.includes(type));
  if (wrong === undefined) return new Set(types);
  throw badFlag('--type', `"${wrong}" is none; a ${kind}'s log has ${known.join(', ')}`);
}

function isFrom(
  { request }: Envelope,
  wanted: { readonly clientId: string; readonly seq: number | undefined },
): boolean {
  if (request === undefined || toHex(request.clientId) !== wanted.clientId) return false;
  return wanted.seq === undefined || request.seq === wanted.seq;
}

export function badFlag(field: string, why: string): KeychainError {
  return new KeychainError('BAD_REQUEST', `${field}: ${why}`, { field });
}
