import type { NodeHandle } from '../../../src/chain/runtime.js';
import type { CoordinatorHandle } from '../../../src/coordinator/runtime.js';
import type { View } from '../../../src/gen/keychaindb/v1/coordinator.js';
import type { EventLog } from '../../../src/log/event-log.js';
import type { Records } from '../../../src/log/records.js';
import { isVoter } from '../../../src/raft/group.js';
import type { RaftHandle } from '../../../src/raft/runtime.js';
import type { CoordinatorConfig } from '../../../src/server/config.js';
import type { Host } from '../../../src/server/host.js';
import type { LifeEvent } from '../../../src/server/life-events.js';
import type { RunningServer } from '../../../src/server/roles/server.js';
import { MemoryEngine, type MemoryEngineOptions } from '../base/memory-engine.js';
import type { SeededRandom } from '../base/seeded-random.js';
import type { Copy } from './file-system.js';
import { FileSystem } from './file-system.js';
import type { Calls } from './host.js';
import type { SimProcess } from './process.js';
import type { Schedule } from './schedule.js';

export const serverRoles: readonly PlaceKind[] = ['coordinator', 'node', 'proxy'];

export interface MachineOptions {
  readonly id: string;
  readonly kinds: readonly PlaceKind[];
  readonly schedule: Schedule;
  readonly random: SeededRandom;
  readonly isSpare?: boolean;
  readonly isWitness?: boolean;
  readonly zone?: string | undefined;
  /** The store of its node reports syncs that it doesn't do. */
  readonly ignoreSync?: boolean | undefined;
  /** Its node keeps small values in blob files, too. */
  readonly hasBlobs?: boolean | undefined;
}

/** A disk holds one store for each role. While it is mounted, the places of its machine have them. */
export class Disk {
  readonly unmounted = new Map<PlaceKind, MemoryEngine | undefined>();
  readonly copies = new Map<PlaceKind, readonly Copy[]>();
}

/** A machine has a disk, and runs a server or one role, in one process after the other. */
export class Machine {
  readonly id: string;
  readonly roles: readonly Place[];
  /** Its node starts with --spare. */
  readonly isSpare: boolean;
  /** A server whose only role is the coordinator. */
  readonly isWitness: boolean;
  readonly zone: string | undefined;
  /** For the other processes. */
  address: string;
  /** Departures from its usual command line, from the next start on. `names`: those in --cluster. */
  flags: {
    readonly id?: string;
    readonly names?: readonly string[];
    readonly advertise?: string;
    readonly coordinator?: Omit<CoordinatorConfig, 'dataDir'>;
  } = {};
  /** It has lost its disk, so its list must name other servers. */
  replaces = false;
  /** The newest view on its disk. */
  seenAt: View | undefined;
  disk = new Disk();
  /** The disk before the last change. */
  formerDisk: Disk | undefined;
  /** Called before one of its stores is quarantined or emptied. */
  onStoreMove: (() => void) | undefined;
  /** The last one, which may be dead. */
  process: SimProcess | undefined;
  host: Host | undefined;
  /** Set when the process listens, until it is told to stop. */
  running: RunningServer | undefined;
  isStopping = false;
  /** Why its last process has refused to go on with a store. */
  halt: Extract<LifeEvent, { type: 'Halted' }>['cause'] | undefined;
  /** From its last event `Waiting`. */
  whyWaiting = '';
  lastWarning = '';
  /** Its disk has forgotten synced data, and its node has not served in a full view since. */
  hasForgotten = false;
  /** It never starts again. */
  isLost = false;
  /** Ends the process of another cluster that has this address: two processes can't listen on one. */
  freeAddress: (() => void) | undefined;
  readonly #options: MachineOptions;

  constructor(options: MachineOptions) {
    this.#options = options;
    this.id = options.id;
    this.isSpare = options.isSpare ?? false;
    this.isWitness = options.isWitness ?? false;
    this.zone = options.zone;
    this.address = addressOf(this.id);
    this.roles = options.kinds.map((kind) => new Place(kind, this));
  }

  /** The ids in the list with which its last process has started. Empty: it runs a separate role. */
  listed: readonly string[] = [];

  get isServer(): boolean {
    return this.roles.length > 1 || this.isWitness;
  }

  get hasBlobs(): boolean {
    return this.#options.hasBlobs === true;
  }

  get isUp(): boolean {
    return this.process?.isDead === false;
  }

  /** A machine with one role returns that one. */
  role(kind: PlaceKind): Place {
    return (this.roles.find((place) => place.kind === kind) ?? this.roles[0]) as Place;
  }

  get node(): Place['node'] {
    return this.role('node').node;
  }

  get raft(): Place['raft'] {
    return this.role('coordinator').raft;
  }

  /** Is its coordinator a voter, by its own log? */
  get votes(): boolean {
    return this.raft !== undefined && isVoter(this.raft.status.group, this.raft.id);
  }

  /** The cluster of each store that its node has quarantined for a recovery, in hex. */
  get quarantined(): readonly string[] {
    const { copies } = this.role('node').fileSystem;
    return copies.flatMap(({ reason, clusterId = '' }) =>
      reason === 'recovered' ? clusterId : [],
    );
  }

  /** In hex; '' while it is down or has none. */
  get clusterId(): string {
    return this.host?.handshake.cluster.hex ?? '';
  }

  /** Gives each role that has no store an empty one. */
  begin(process: SimProcess): void {
    this.process = process;
    this.halt = undefined;
    for (const role of this.roles) {
      // The copies were in the directory that is lost.
      if (role.disk === undefined) role.fileSystem.dropCopies('all');
      role.disk ??= this.newStore(role);
    }
  }

  /** @param power unsynced data may be lost */
  end(power: boolean): void {
    this.process?.end();
    this.host = undefined;
    this.running = undefined;
    this.isStopping = false;
    for (const role of this.roles) {
      role.disk = role.disk?.crash({ power });
      role.coordinator = undefined;
      role.raft = undefined;
      role.node = undefined;
      role.log = undefined;
      role.records = undefined;
      role.clients = undefined;
    }
  }

  /** The machine must be down. */
  mount(disk: Disk): void {
    for (const role of this.roles) {
      this.disk.unmounted.set(role.kind, role.disk);
      this.disk.copies.set(role.kind, role.fileSystem.copies);
      role.fileSystem.copies = disk.copies.get(role.kind) ?? [];
      role.disk = disk.unmounted.get(role.kind);
      role.needsRefill = true;
      role.rotten = false;
    }
    this.seenAt = undefined;
    this.formerDisk = this.disk;
    this.disk = disk;
  }

  newStore(place: Place): MemoryEngine {
    return new MemoryEngine(this.#storeOptions(place));
  }

  /** The store as it is now, on which a later process of this machine can start. */
  copyStore(place: Place, store = place.disk): MemoryEngine | undefined {
    return store?.copy(this.#storeOptions(place));
  }

  #storeOptions(place: Place): MemoryEngineOptions {
    const { random, schedule, ignoreSync = false } = this.#options;
    const slow = random.chance(0.1) ? 12 : 1.5;
    const stalled = (): number => Math.max(0, place.stalledUntil - schedule.now);
    // The disk outlives its processes; a paused process hears its answers later.
    return {
      clock: {
        monotonic: () => 0,
        wall: () => 0,
        after: (ms, then) => schedule.after(ms, () => this.process?.run(then)),
        soon: (then) => schedule.after(0, () => this.process?.run(then)),
      },
      readMs: () => stalled() + (random.chance(0.1) ? random.between(0, 1) : 0),
      writeMs: () => stalled() + random.between(0.01, 0.2),
      syncMs: () => stalled() + random.between(0.2, slow),
      volume: place.fileSystem,
      survivors: (batches) => random.int(batches + 1),
      ignoreSync: ignoreSync && place.kind === 'node',
    };
  }
}

export type PlaceKind = 'coordinator' | 'node' | 'proxy';

/** One role of a machine, with its store. The roles of a server share name and process. */
export class Place {
  readonly kind: PlaceKind;
  readonly machine: Machine;
  readonly id: string;
  readonly fileSystem: FileSystem;
  /** Its store. Undefined: the next start finds an empty directory. */
  disk: MemoryEngine | undefined;
  coordinator?: CoordinatorHandle | undefined;
  raft?: RaftHandle | undefined;
  node?: NodeHandle | undefined;
  /** The write log of the present incarnation. */
  log?: EventLog | undefined;
  records?: Records | undefined;
  /** The address for clients, while it is open. */
  clients?: Calls | undefined;
  /** The incarnation under which its disk lost or changed synced data; -1 outside of the chain, and for a coordinator. */
  #hurt: number | undefined;
  /** Its store was damaged or lost, and has not served or voted since. */
  needsRefill = false;
  /** Of its coordinator, also while that is down. */
  lastStatus: RaftHandle['status'] | undefined;
  /** Its write-ahead log has lost a batch. */
  hasLostBatch?: boolean;
  /** A record of a running node is damaged: the node may refuse to read it, and nothing else. */
  rotten?: boolean;
  /** The records that have rotted, by their names in errors. */
  rottenRecords?: readonly string[];
  /** A coordinator that has synced an entry. Until then its admission may need all the others (decision 16). */
  hasTakenPart?: boolean;
  /** A coordinator that started with an older copy of its disk: it may be refused for that. */
  older?: boolean;
  /** Simulated milliseconds until which its disk answers nothing. */
  stalledUntil = 0;

  constructor(kind: PlaceKind, machine: Machine) {
    this.kind = kind;
    this.machine = machine;
    this.id = machine.id;
    this.fileSystem = new FileSystem(this.id, () => this.disk?.bytes ?? 0);
  }

  get hurt(): number | undefined {
    return this.#hurt;
  }

  set hurt(incarnation: number) {
    this.#hurt = incarnation;
    this.needsRefill = true;
  }

  get process(): SimProcess | undefined {
    return this.machine.process;
  }
}

/** The address of a proxy or a server for clients. */
export function clientAddressOf(id: string): string {
  return `${id}:2`;
}

/** The first address of a machine, for the other processes. */
export function addressOf(id: string): string {
  return `${id}:1`;
}
