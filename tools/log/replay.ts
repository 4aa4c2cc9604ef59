import { Metadata } from '@grpc/grpc-js';
import { toMapKey } from '../../src/base/bytes.js';
import { KeychainError } from '../../src/base/errors.js';
import { exitCodes } from '../../src/base/exit-codes.js';
import { withoutHttpProxy } from '../../src/base/http-proxy.js';
import { revisionOf } from '../../src/chain/ledger/fold.js';
import { wallOf } from '../../src/chain/ledger/log-time.js';
import { watermarkKey } from '../../src/chain/store/node-store.js';
import { isArchive } from '../../src/copy/archive/open.js';
import { ChainClient, type InspectResponse } from '../../src/gen/keychaindb/v1/chain.js';
import { EntryId, type Envelope } from '../../src/gen/keychaindb/v1/log.js';
import type { FolderKind } from '../../src/log/directory/data-folder.js';
import { origin } from '../../src/log/event-log.js';
import { isIn } from '../../src/model/operations/key-range.js';
import type { KeySelection } from '../../src/model/operations/key-selection.js';
import { credentialsOf } from '../../src/net/tls/grpc-credentials.js';
import { clientConnector } from '../../src/net/tls/secure-connector.js';
import { ArchiveLog, type ArchiveLogFlags } from './archive-log.js';
import { entryHeader, entryObject, entryRow, partsOf, viewOf } from './entry.js';
import { badFlag, filterOf } from './filter.js';
import { LogFolder, type LogSource } from './folder.js';
import { type LogState, type StateChange, stateOf } from './state.js';
import type { LogIo } from './verb.js';

export interface ReplayFlags extends ArchiveLogFlags {
  /** The last entry that is applied. */
  readonly until?: number;
  /** Or: the state of this revision, or at these milliseconds since 1970. */
  readonly toRevision?: number;
  readonly toTime?: number;
  readonly step: boolean;
  readonly keys?: KeySelection | undefined;
  /** Print the state itself, as one JSON document. */
  readonly state: boolean;
  /** gRPC address of a running node that must have the same hash. */
  readonly live?: string;
  /** Names "--live" if its address began with https://. */
  readonly https?: readonly string[];
  /** Files for a node with TLS. */
  readonly liveCacert?: string | undefined;
  readonly liveCert?: string | undefined;
  readonly liveKey?: string | undefined;
  readonly output: 'table' | 'json';
}

/** Rebuilds the state at an entry, and shows how it came about. */
export async function replay(dir: string, flags: ReplayFlags, io: LogIo): Promise<number> {
  if (flags.live !== undefined && (flags.until ?? flags.toRevision ?? flags.toTime) !== undefined) {
    throw badFlag(
      '--live',
      'the node names the revision; --until, --to-revision and --to-time do too',
    );
  }
  if (flags.live !== undefined && isArchive(dir))
    throw badFlag('--live', "an archive's snapshots lack the sessions that a node's hash covers");
  // Ask before the folder is opened: the folder then has everything that the node has hashed.
  const live = flags.live === undefined ? undefined : await hashOf(flags.live, flags);
  const folder = await (isArchive(dir) ? ArchiveLog.forReplay(dir, flags) : LogFolder.open(dir));
  const { kind } = folder.identity;
  if (live !== undefined && kind !== 'node') {
    throw badFlag('--live', "a coordinator's log has no watermark");
  }
  const committed = folder instanceof LogFolder ? await watermarkOf(folder) : undefined;
  // A running node stores its commits a moment later, so a revision that is named may lie beyond them.
  const end = flags.toRevision === undefined ? committed?.index : undefined;
  const until = flags.until ?? live?.hashedAt?.index ?? end ?? Number.MAX_SAFE_INTEGER;
  const filter = filterOf(kind, flags);
  const state = await stateOf(folder, {
    keepsValues: flags.step || flags.state || Boolean(flags.keys?.keys.length),
  });
  const from = state.at.index;
  const progress = io.progress(until);
  if (flags.step && flags.output === 'table') await io.out.line(entryHeader(kind));
  const each: Folding['each'] = async (entry, change) => {
    const view = viewOf(kind, entry);
    const wanted = filter.select(view);
    if (wanted === undefined) return;
    const { before, after, note } = change;
    const line =
      flags.output === 'json'
        ? JSON.stringify({
            ...entryObject(kind, view),
            before: before.json,
            after: after.json,
            ...(note === '' ? {} : { refused: note }),
            hash: state.hash,
          })
        : `${entryRow(kind, wanted)}\n${' '.repeat(12)}${before.text || 'nothing'}  ⇒  ${note || after.text || 'nothing'}`;
    await io.out.line(line);
  };
  const steps = flags.step ? { each, keyOf: wantedKey(kind, flags.keys) } : {};
  await foldTo(folder, state, { until, revision: flags.toRevision, time: flags.toTime }, io, steps);
  progress.end(state.at.index - from);
  await folder.close();
  if (flags.until !== undefined && state.at.index < flags.until)
    throw missing(folder, state, until);
  if (committed !== undefined && state.at.index > committed.index) {
    io.say(`entries after ${committed.index} are not known to be committed here`);
  }
  if (flags.state) {
    for (const piece of state.json(filter.name)) await io.out.piece(piece);
    return exitCodes.ok;
  }
  await summary(folder, state, flags, io);
  return live === undefined ? exitCodes.ok : compare(live, state, io);
}

export interface Folding {
  readonly each?: (entry: Envelope, change: StateChange) => void | Promise<void>;
  /** The key whose change `each` gets. Undefined: the first one that the entry writes. */
  readonly keyOf?: ((entry: Envelope) => Uint8Array | undefined) | undefined;
  /** The fold stops before such an entry. */
  readonly isAfter?: (entry: Envelope) => boolean;
}

/** The first selected key of an entry. A large deletion names none, and may cover a key that was named. */
export function wantedKey(kind: FolderKind, keys: KeySelection | undefined): Folding['keyOf'] {
  if (kind !== 'node' || keys === undefined) return undefined;
  return (entry) => {
    const view = viewOf(kind, entry);
    const isCovered = (key: Uint8Array): boolean =>
      view.deleted?.some((range) => isIn(range, toMapKey(key))) === true;
    return (
      partsOf(view).find(({ name }) => name && keys.has(name))?.name ?? keys.keys.find(isCovered)
    );
  };
}

/** A state by its log index, revision or wall time. The earliest of them counts. */
export interface Moment {
  readonly until: number;
  readonly revision?: number | undefined;
  readonly time?: number | undefined;
}

/** As `fold`. Throws REVISION_NOT_FOUND if the log lacks the revision, or begins after the time. */
export async function foldTo(
  folder: LogSource,
  state: LogState,
  { until, revision, time }: Moment,
  io: LogIo,
  folding: Folding = {},
): Promise<void> {
  const { name, base } = folder;
  const { revision: first = 0 } = state.figures;
  const isEarly =
    time !== undefined &&
    folder instanceof LogFolder &&
    base !== undefined &&
    time < wallOf({ ...base, at: base.time });
  if (isEarly || first > (revision ?? first)) {
    const message = `that state is compacted: what can be replayed of ${name} begins at revision ${first}. Name the servers' --archive in place of the data directory`;
    throw new KeychainError('REVISION_NOT_FOUND', message);
  }
  const isAfter = (entry: Envelope): boolean =>
    revisionOf(entry) > (revision ?? Infinity) || wallOf(entry) > (time ?? Infinity);
  await fold(folder, state, until, io, { ...folding, isAfter });
  const { revision: reached = 0 } = state.figures;
  if (revision === undefined || reached === revision) return;
  const message = `revision ${revision} is not in the log of ${name}: the newest one before it is ${reached}`;
  throw new KeychainError('REVISION_NOT_FOUND', message);
}

/** Applies every entry through `until`. Throws at damage: a state that lacks some entries would be wrong. */
export async function fold(
  folder: LogSource,
  state: LogState,
  until: number,
  io: LogIo,
  { each, keyOf, isAfter }: Folding = {},
): Promise<void> {
  const from = state.at.index + 1;
  if (until < state.at.index) throw forgotten(folder, until, state.at.index);
  const progress = io.progress(Math.min(until, await folder.lastIndex()), from - 1);
  for await (const block of folder.blocks(from)) {
    for (const entry of block.entries) {
      if (entry.index < from) continue;
      if (entry.index > until || isAfter?.(entry)) return;
      const key = keyOf?.(entry);
      const before = key && state.part(key);
      const change = state.apply(block, entry);
      await each?.(entry, key && before ? { ...change, before, after: state.part(key) } : change);
    }
    if (block.end.index >= until) break;
    progress.at(block.end.index);
  }
}

/** The newest entry that is known to be committed in a node's folder; undefined for a coordinator's. */
export async function watermarkOf(folder: LogFolder): Promise<EntryId | undefined> {
  if (folder.identity.kind !== 'node') return undefined;
  const bytes = await folder.get(watermarkKey);
  return bytes === undefined ? origin : EntryId.decode(bytes);
}

function forgotten(folder: LogSource, wanted: number, from: number): KeychainError {
  return new KeychainError(
    'REVISION_NOT_FOUND',
    `the state at entry ${wanted} is not known any more: what can be replayed of ${folder.name} begins at ${from}, with a snapshot`,
  );
}

export function missing(folder: LogSource, { at }: LogState, wanted: number): KeychainError {
  return new KeychainError(
    'REVISION_NOT_FOUND',
    `entry ${wanted} is not in the log of ${folder.name}: it ends at ${at.index}`,
  );
}

async function summary(
  folder: LogSource,
  state: LogState,
  { keys, output }: ReplayFlags,
  io: LogIo,
): Promise<void> {
  const { at, hash, figures } = state;
  const { id, kind } = folder.identity;
  const generation = kind === 'node' ? 'epoch' : 'term';
  const parts = keys?.keys.map((key) => state.part(key)) ?? [];
  if (output === 'json') {
    const place = { index: at.index, [generation]: at.generation };
    for (const part of parts.length > 0 ? parts : [undefined])
      await io.out.line(JSON.stringify({ id, ...place, ...figures, found: part?.json, hash }));
    return;
  }
  const place = `${id} at entry ${at.index} of ${generation} ${at.generation}`;
  await io.out.line(`${place}: ${state.summary}`);
  for (const part of parts) await io.out.line(part.text || 'the key is not there');
  await io.out.line(`hash ${hash}`);
}

function compare(live: InspectResponse, state: LogState, io: LogIo): number {
  const at = live.hashedAt ?? origin;
  const isSame = at.generation === state.at.generation && live.stateHash === state.hash;
  const who = `${live.node?.id ?? 'the node'} at entry ${at.index} of epoch ${at.generation}`;
  io.say(isSame ? `${who} has the same hash` : `${who} has another hash: ${live.stateHash}`);
  return isSame ? exitCodes.ok : exitCodes.unhealthy;
}

/** Milliseconds that a node may take to hash its state. */
const hashMs = 60_000;

function hashOf(
  address: string,
  { liveCacert: ca, liveCert: cert, liveKey: key, https }: ReplayFlags,
): Promise<InspectResponse> {
  if ((cert === undefined) !== (key === undefined)) {
    throw badFlag('--live-cert', 'it belongs together with --live-key');
  }
  const isTls = (ca ?? cert) !== undefined || https?.includes('--live') === true;
  const connector = isTls ? clientConnector({ ca, cert, key }) : undefined;
  const client = new ChainClient(address, credentialsOf(connector), withoutHttpProxy);
  const deadline = new Date(Date.now() + hashMs);
  return new Promise<InspectResponse>((resolve, reject) => {
    client.inspect({ hash: true }, new Metadata(), { deadline }, (error, response) => {
      if (error === null) resolve(response);
      else
        reject(new KeychainError('NOT_SERVING', `${address} could not be asked: ${error.message}`));
    });
  }).finally(() => client.close());
}
