import { mkdir } from 'node:fs/promises';
import { toHex } from '../../base/bytes.js';
import type { ClusterKey } from '../../base/cluster-key.js';
import { KeychainError, leaveDamage } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import { formatAtFirst, formatOfRecords, formatVersion } from '../../base/record-level.js';
import { spaceOf, storeBytes } from '../engine/disk-space.js';
import { everything, type Put, type StorageEngine } from '../engine/engine.js';
import { endOfPrefix, metaKey, metaPrefix } from '../engine/keys.js';
import { getChecked, missingRecord, putSealed } from '../engine/record.js';
import type { QuarantinedCopy, QuarantineRecord } from './set-aside.js';

/** The format of a node's store with version records. */
const formatOfVersions = 4;

/** The format of a store that may have blob files. */
const formatOfBlobs = formatOfRecords(3);

/** All that can destroy data. Only server/stores/keeper.ts gets it. */
export interface Disposal {
  /** Copies a store before it is emptied. */
  setAside(dir: string, record: QuarantineRecord): Promise<QuarantinedCopy>;
  deleteCopy(copy: string): Promise<void>;
  /** For a closed store: `open` then finds the copy in its place. */
  restoreAtNextOpen(dir: string, copy: string): Promise<void>;
  /** Removes the store of a coordinator that has never taken part: it holds a name, and nothing else. */
  dropBlank(dir: string): Promise<void>;
  /** For a closed store: `open` then finds only these records in it. */
  emptyAtNextOpen(dir: string, keep: readonly Put[]): Promise<void>;
}

export type FolderKind = 'coordinator' | 'node';

/** The identity record of a store. */
export interface Identity {
  readonly format: number;
  readonly kind: FolderKind;
  readonly id: string;
  /** Hex; empty until the process has joined a cluster. */
  readonly clusterId: string;
  /** Hex of 16 random bytes, made with the store. */
  readonly storeId: string;
  readonly incarnation: number;
  /** A node's store keeps its data in version records. Absent: it has the old layout (src/migrate). */
  readonly hasVersions?: true;
  /** The `--id` of a coordinator whose damaged store was replaced. The group may have given it another id. */
  readonly startedAs?: string;
  readonly contact?: Contact;
  /** By name, the IP address at which a peer has answered last (N6). */
  readonly addresses?: Readonly<Record<string, string>>;
  readonly key?: ClusterKey | undefined;
  readonly founding?: Founding;
  /** Hex of a `Succession`: the server has left its cluster, and its stores have yet to follow (R36). */
  readonly succession?: string | undefined;
  readonly notes?: Notes;
}

/** What a server must know again at its next start. */
export interface Notes {
  /** host:port at which this node ran last. Unlike the view, it outlasts an emptied store (S2). */
  readonly address?: string;
  /** When this node began with an empty directory in place of one that the cluster knew, in wall milliseconds. */
  readonly replacedAt?: number;
  /** Whether users were on when this node ran last. A start must know that before it listens. */
  readonly hasUsers?: boolean;
  /** This coordinator has found that its store is an older copy. It must never vote with it again. */
  readonly isRolledBack?: boolean;
  /** With `isRolledBack`: it has taken itself for the only voter, until a later voter at this host:port has called. */
  readonly outgrownBy?: string | undefined;
  /** The member id of this server until it was retired (S6), and whether the cluster keeps the server out since (S5). */
  readonly formerId?: string;
  readonly isRemoved?: boolean;
  /** Members of some cluster that have called this empty server, and that its list lacks (R35). */
  readonly callers?: readonly Caller[];
}

export interface Caller {
  /** Role and id, e.g. `server s2`. */
  readonly process: string;
  /** host:port, or only the host if the caller has named no address. */
  readonly address: string;
}

/** How far a server has come in founding a cluster (R35). */
export interface Founding {
  /** Hex of 16 random bytes. */
  readonly token: string;
  /** The id of the only cluster that this token may found, in hex; id and host:port of its first coordinators. */
  readonly pledge?: string;
  readonly voters?: readonly (readonly [string, string])[];
  /** The level of records that all founders read. Release 0.6.0 notes none. */
  readonly records?: number;
}

/** How a node finds its cluster again. It stays when the store is emptied. */
export interface Contact {
  /** Hex. */
  readonly clusterId: string;
  /** host:port of each coordinator. */
  readonly coordinators: readonly string[];
}

const identityKey = metaKey('identity');

/** The data folder of one process: refuses a folder of another kind, id or cluster, or of a newer format. */
export class DataFolder {
  readonly engine: StorageEngine;
  readonly dir: string;
  /** The folder was new when it was opened. */
  readonly isNew: boolean;
  readonly #random: Random;
  /** As it is on the disk. */
  #identity: Identity;
  /** Ends with the newest write. Never rejects. */
  #written: Promise<void> = Promise.resolve();

  private constructor(engine: StorageEngine, dir: string, random: Random, identity: Identity) {
    this.isNew = identity.incarnation === 0;
    this.engine = engine;
    this.dir = dir;
    this.#random = random;
    this.#identity = identity;
    this.#allowBlobs();
  }

  static async open(options: {
    readonly dir: string;
    readonly kind: FolderKind;
    readonly id: string;
    /** An older folder keeps the id that it has; `id` is for a new one. */
    readonly keepsId?: boolean;
    readonly random: Random;
    readonly openEngine: (dir: string) => Promise<StorageEngine>;
  }): Promise<DataFolder> {
    const { dir, kind, id, random } = options;
    const engine = await options.openEngine(dir);
    try {
      const stored = await readIdentity(engine);
      if (stored !== undefined) {
        refuseOthers(stored, dir, kind, options.keepsId === true ? stored.id : id);
        return new DataFolder(engine, dir, random, stored);
      }
      await refuseDataWithoutIdentity(engine, dir);
      const identity = newIdentity(kind, id, random);
      const folder = new DataFolder(engine, dir, random, identity);
      await folder.#write({});
      return folder;
    } catch (error) {
      await engine.close();
      throw error;
    }
  }

  /** The id of the node or coordinator that the folder belongs to. */
  get id(): string {
    return this.#identity.id;
  }

  /** Empty until the process has joined a cluster. */
  get clusterId(): Uint8Array {
    return new Uint8Array(Buffer.from(this.#identity.clusterId, 'hex'));
  }

  get storeId(): Uint8Array {
    return new Uint8Array(Buffer.from(this.#identity.storeId, 'hex'));
  }

  /**
   * A new incarnation: higher than all before it in this store, and on the disk before it is used.
   * @param above an incarnation that another store of the same id is known to have used
   */
  async nextIncarnation(wallMs: number, above = 0): Promise<number> {
    const least = Math.max(this.#identity.incarnation, above) + 1;
    const incarnation = Math.max(least, Math.floor(wallMs));
    await this.#write({ incarnation });
    return incarnation;
  }

  /** Binds the store to a cluster, once; refuses another. */
  async bindCluster(clusterId: Uint8Array): Promise<void> {
    const hex = toHex(clusterId);
    if (this.#identity.clusterId === hex) return;
    if (this.#identity.clusterId !== '') {
      const why = `belongs to cluster ${this.#identity.clusterId}, not ${hex}: use another --data-dir, or the coordinators of that cluster`;
      throw refusal(this.dir, why);
    }
    await this.#write({ clusterId: hex });
  }

  get founding(): Founding | undefined {
    return this.#identity.founding;
  }

  storeFounding(founding: Founding): Promise<void> {
    return this.#write({ founding });
  }

  /** Makes an unused store that of the coordinator `id`. @param clusterId hex */
  joinAs(id: string, clusterId: string): Promise<void> {
    return this.#write({ id, clusterId });
  }

  /** Gives the node another name. */
  rename(id: string): Promise<void> {
    return this.#write({ id });
  }

  get notes(): Notes {
    return this.#identity.notes ?? {};
  }

  storeNotes(notes: Notes): Promise<void> {
    return this.#write({ notes: { ...this.notes, ...notes } });
  }

  get contact(): Contact | undefined {
    return this.#identity.contact;
  }

  storeContact(contact: Contact): Promise<void> {
    return this.#write({ contact });
  }

  get addresses(): NonNullable<Identity['addresses']> {
    return this.#identity.addresses ?? {};
  }

  storeAddresses(addresses: NonNullable<Identity['addresses']>): Promise<void> {
    return this.#write({ addresses });
  }

  get key(): ClusterKey | undefined {
    return this.#identity.key;
  }

  storeKey(key: ClusterKey | undefined): Promise<void> {
    return this.#write({ key });
  }

  /** Deletes the key, also from the engine's older files. */
  async eraseKey(): Promise<void> {
    if (this.key === undefined) return;
    await this.storeKey(undefined);
    await this.engine.reclaim?.({ gte: identityKey, lt: Uint8Array.of(...identityKey, 0) });
  }

  get succession(): Uint8Array | undefined {
    const { succession } = this.#identity;
    return succession === undefined ? undefined : Buffer.from(succession, 'hex');
  }

  beginSuccession(succession: Uint8Array): Promise<void> {
    return this.#write({ succession: toHex(succession) });
  }

  /** @param contact of the cluster that the store belongs to now; absent: it stays in its cluster */
  endSuccession(contact?: Contact): Promise<void> {
    return this.#write({ succession: undefined, ...(contact && { contact, clusterId: '' }) });
  }

  get format(): number {
    return this.#identity.format;
  }

  /** Raises the format for all that is written from now on: the new format is on the disk with, or before, all later writes. */
  raiseFormat(format: number): Promise<void> {
    if (this.#identity.format >= format) return Promise.resolve();
    return this.#write({ format });
  }

  get hasVersions(): boolean {
    return this.#identity.hasVersions === true;
  }

  /** From now on the version records hold the data, and older programs refuse the store. */
  switchToVersions(): Promise<void> {
    const format = Math.max(this.#identity.format, formatOfVersions);
    return this.#write({ format, hasVersions: true });
  }

  /**
   * Empties the store in one atomic step, and gives it a new store id, since it is no copy of anything any more. The records named
   * in `keep` stay, if they can be read.
   * @param _permit lets the compiler refuse callers that may not destroy data
   */
  async wipe(_permit: Disposal, keep: readonly Uint8Array[] = []): Promise<void> {
    const kept: Put[] = [];
    for (const key of keep) {
      const value = await getChecked(this.engine, key).catch(leaveDamage);
      if (value !== undefined) kept.push(putSealed(key, value));
    }
    const change = { storeId: toHex(this.#random.bytes(16)), clusterId: '' };
    await this.#write(change, (identity) => this.engine.clear([identity, ...kept]));
  }

  #allowBlobs(): void {
    if (this.#identity.format >= formatOfBlobs) this.engine.allowBlobs?.();
  }

  /** One write after the other: a change counts once it is on the disk, and a failed one never does. */
  #write(
    change: Partial<Identity>,
    store = (identity: Put): Promise<void> => this.engine.write([identity], { sync: true }),
  ): Promise<void> {
    const written = this.#written.then(async () => {
      const identity = { ...this.#identity, ...change };
      await store(recordIdentity(identity));
      this.#identity = identity;
      this.#allowBlobs();
    });
    this.#written = written.catch(() => undefined);
    return written;
  }
}

/**
 * Makes a data directory if it doesn't exist. From here on only the owner can read the files that this process creates: RocksDB
 * takes no mode, so the umask is the only way.
 */
export async function makeFolder(dir: string): Promise<void> {
  process.umask(0o077);
  try {
    await mkdir(dir, { recursive: true });
  } catch (thrown) {
    const error = await causeOf(thrown as NodeJS.ErrnoException);
    throw refusal(dir, `can't be made: ${String(error)}`, error);
  }
}

/** On a read-only disk Node reports ENOENT if it must make parents, too. Making the first parent alone gives the real reason. */
async function causeOf(error: NodeJS.ErrnoException): Promise<unknown> {
  if (error.code !== 'ENOENT' || error.path === undefined) return error;
  return mkdir(error.path).then(
    () => error,
    (cause: unknown) => cause,
  );
}

/** Throws DISK_FULL if the disk has no room for the second copy of a store that a conversion writes. */
export async function checkRoomForCopy(dir: string): Promise<void> {
  const needed = storeBytes(dir);
  const free = spaceOf(dir)?.freeBytes ?? Infinity;
  if (free >= needed) return;
  const message = `converting the store in ${dir} needs ${needed} free bytes, and its disk has ${free}: make room, then start again. The older program still opens the store`;
  throw new KeychainError('DISK_FULL', message, { dir });
}

/** The record as it is stored. */
export function recordIdentity(identity: Identity): Put {
  return putSealed(identityKey, Buffer.from(JSON.stringify(identity)));
}

export function newIdentity(kind: FolderKind, id: string, random: Random): Identity {
  const storeId = toHex(random.bytes(16));
  return { format: formatAtFirst, kind, id, clusterId: '', storeId, incarnation: 0 };
}

/** Undefined if there is no identity: the store is new, or not one of KeychainDB. */
export async function readIdentity(engine: StorageEngine): Promise<Identity | undefined> {
  const bytes = await getChecked(engine, identityKey);
  return bytes && (JSON.parse(new TextDecoder().decode(bytes)) as Identity);
}

/** The identity is the first record of a store. Only a store that was emptied while closed has other meta records before it. */
async function refuseDataWithoutIdentity(engine: StorageEngine, dir: string): Promise<void> {
  for (const range of [
    { gte: everything.gte, lt: metaPrefix },
    { gte: endOfPrefix(metaPrefix), lt: everything.lt },
  ]) {
    for await (const _ of engine.scan({ ...range, limit: 1 })) {
      const { message } = missingRecord(identityKey, 'other records');
      // Only this program writes a high-water.
      if ((await engine.readHighWater()) !== undefined) {
        throw new KeychainError('CORRUPT', `the store in ${dir} is damaged: ${message}`, { dir });
      }
      throw new KeychainError(
        'CORRUPT',
        `the data directory ${dir} is damaged, or belongs to another program: ${message}. Nothing was changed; move the directory away to start with an empty one`,
        { dir, mayBeForeign: 'true' },
      );
    }
  }
}

function refuseOthers(stored: Identity, dir: string, kind: FolderKind, id: string): void {
  const refuse = (found: string, expected: string): never => {
    throw refusal(dir, `${found}; this is ${expected}: use another --data-dir`);
  };
  refuseNewer(stored, dir);
  if (stored.kind !== kind) refuse(`was written by a ${stored.kind}`, `a ${kind}`);
  if (stored.id !== id && stored.startedAs !== id)
    refuse(`was written by ${stored.kind} ${stored.id}`, `${kind} ${id}`);
}

/** A program reads its own format and older ones. */
export function refuseNewer({ format }: Identity, dir: string): void {
  if (format <= formatVersion) return;
  const why = `was written in format ${format}; this program knows formats through ${formatVersion}: use a newer one`;
  throw refusal(dir, why);
}

function refusal(dir: string, why: string, cause?: unknown): KeychainError {
  return new KeychainError('BAD_REQUEST', `the data directory ${dir} ${why}`, { dir }, cause);
}
