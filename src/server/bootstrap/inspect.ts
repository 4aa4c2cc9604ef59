import { join } from 'node:path';
import { equalBytes, toHex } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { decodeRegistry } from '../../coordinator/registry/registry-state.js';
import { storedRegistry } from '../../coordinator/registry-machine.js';
import type { DataFolder, FolderKind } from '../../log/directory/data-folder.js';
import { isBlank } from '../../raft/durable-record.js';
import { currentGroup } from '../../raft/state.js';
import type { ServerConfig } from '../config.js';
import type { Directories, Host } from '../host.js';
import type { KeyExchange } from '../key-exchange.js';
import { clusterIn, type StoredCluster, storedCluster } from '../stored-cluster.js';
import { isUnreadable } from '../stores/findings.js';
import type { StoreKeeper } from '../stores/keeper.js';
import { readVoteStore, type VoteStore } from '../stores/vote-store.js';
import type { Intent } from './intent.js';

/** A process before its roles start. */
export interface Starting extends Intent {
  readonly config: ServerConfig;
  readonly dirs: Readonly<Record<FolderKind, string>>;
  readonly host: Host;
  readonly keeper: StoreKeeper;
  readonly keys: KeyExchange;
}

export type FoundVote =
  | { readonly state: 'absent' }
  | { readonly state: 'damaged'; readonly error: KeychainError }
  /** `unused`: no group has had this coordinator, as far as its store knows. */
  | ({ readonly state: 'unused' | 'member' } & VoteStore);

/** What the data directory holds. */
export interface Found {
  /** Undefined: the node has no store, or one that can't be opened. */
  readonly node: DataFolder | undefined;
  readonly nodeDamage: KeychainError | undefined;
  readonly stored: StoredCluster | undefined;
  readonly vote: FoundVote;
  /** Identifies the backup, if a restore has made the directory and no node has run on it. */
  readonly restoredFrom: string | undefined;
}

/**
 * The directory of each role of a server: `coordinator` and `node` in the server's directory. A directory that a separate node or
 * coordinator has written may be the server's: that role goes on in it, and the other role gets a directory inside.
 */
export async function roleDirectories(
  dataDir: string,
  directories: Directories,
): Promise<Starting['dirs']> {
  const kind = (await directories.ownerOf(dataDir))?.kind;
  const dirOf = (role: FolderKind): string => (kind === role ? dataDir : join(dataDir, role));
  return { coordinator: dirOf('coordinator'), node: dirOf('node') };
}

export async function directoriesFor(
  { node, coordinator }: ServerConfig,
  { directories }: Host,
): Promise<Starting['dirs']> {
  if (node && coordinator) return roleDirectories(node.dataDir, directories);
  return { node: node?.dataDir ?? '', coordinator: coordinator?.dataDir ?? '' };
}

/** Opens the stores that exist. Makes none, and asks nobody. */
export async function inspect(own: Starting): Promise<Found> {
  const opened = (await hasStore('node', own))
    ? await openFolder('node', own).catch(repairable)
    : undefined;
  const [node, nodeDamage] = opened instanceof KeychainError ? [undefined, opened] : [opened];
  const ofNode = node && (await storedCluster(node));
  const vote = await inspectVote(own);
  const stored = own.witness && 'folder' in vote ? clusterOfWitness(vote) : ofNode;
  return { node, nodeDamage, stored, vote, restoredFrom: node && backupOf(node, vote) };
}

export async function inspectVote(own: Starting): Promise<FoundVote> {
  if (!(await hasStore('coordinator', own))) return { state: 'absent' };
  const store = await openVote(own).catch(repairable);
  if (store instanceof KeychainError) return { state: 'damaged', error: store };
  const isMember = store.folder.clusterId.byteLength > 0 || !isBlank(store.durable);
  return { state: isMember ? 'member' : 'unused', ...store };
}

/** Makes the store if it is missing. */
export async function openVote(own: Starting): Promise<VoteStore> {
  const folder = await openFolder('coordinator', own);
  return readVoteStore(folder, own.host);
}

export async function closeVote(vote: FoundVote): Promise<void> {
  if ('folder' in vote) await vote.folder.engine.close();
}

/** The roles of a server keep the ids that their stores have. */
export function openFolder(
  kind: FolderKind,
  { id, dirs, isServer, host }: Starting,
): Promise<DataFolder> {
  return host.directories.open(kind, dirs[kind], id, isServer);
}

export async function hasStore(
  kind: FolderKind,
  { config, dirs, host }: Starting,
): Promise<boolean> {
  return config[kind] !== undefined && host.directories.hasStore(dirs[kind]);
}

/** V1: a witness knows its cluster from its vote, or from the contact that a recovery has left in its place. */
function clusterOfWitness({ folder, durable }: VoteStore): StoredCluster {
  const { view } = storedRegistry(durable);
  const voters = currentGroup(durable).group.members.map(({ address }) => address);
  const coordinators = voters.length > 0 ? voters : (folder.contact?.coordinators ?? []);
  const clusterId = toHex(folder.clusterId) || (folder.contact?.clusterId ?? '');
  const known = clusterId !== '' && toHex(view.clusterId) === clusterId ? view : undefined;
  return clusterIn(known, folder.id, { clusterId, coordinators });
}

function backupOf(node: DataFolder, vote: FoundVote): string | undefined {
  if (!node.isNew || vote.state !== 'member' || vote.durable.snapshot === undefined)
    return undefined;
  const { members, restoredFrom } = decodeRegistry(vote.durable.snapshot.state).view;
  return members.some(({ storeId }) => equalBytes(storeId, node.storeId))
    ? restoredFrom
    : undefined;
}

/** Returns the damage or the missing engine of a store, and throws any other error. A store that may belong to another program is never touched. */
function repairable(thrown: unknown): KeychainError {
  const error = KeychainError.from(thrown);
  if (isUnreadable(error)) return error;
  if (error.reason === 'CORRUPT' && !('mayBeForeign' in error.metadata)) return error;
  throw thrown;
}
