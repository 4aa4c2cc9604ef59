import type { NodeHandle } from '../../../src/chain/runtime.js';
import type { CoordinatorHandle } from '../../../src/coordinator/runtime.js';
import type { EventLog } from '../../../src/log/event-log.js';
import type { RaftHandle } from '../../../src/raft/runtime.js';
import type { RunningServer } from '../../../src/server/server.js';
import type { MemoryEngine } from '../base/memory-engine.js';
import type { FileSystem } from './file-system.js';
import type { Calls } from './host.js';
import type { SimProcess } from './process.js';

export type PlaceKind = 'coordinator' | 'node' | 'proxy';

/** A place where one role runs, in one process after the other: its name and disk. The roles of a server share name and process. */
export interface Place {
  readonly kind: PlaceKind;
  readonly id: string;
  /** Its node starts with --spare. */
  readonly isSpare: boolean;
  readonly zone: string | undefined;
  readonly fileSystem: FileSystem;
  disk: MemoryEngine | undefined;
  process: SimProcess | undefined;
  coordinator?: CoordinatorHandle | undefined;
  raft?: RaftHandle | undefined;
  node?: NodeHandle | undefined;
  /** The write log of the present incarnation. */
  log?: EventLog | undefined;
  /** The address for clients, while it is open. */
  clients?: Calls | undefined;
  /** Set when the process listens, until it is told to stop. */
  running?: RunningServer | undefined;
  isStopping?: boolean;
  /** A server that has lost its disk starts with --replace. */
  replaces?: boolean;
  /** Ends the process of another cluster that has this address: two processes can't listen on one. */
  freeAddress?: (() => void) | undefined;
  /** The incarnation under which its disk lost or changed synced data; -1 outside of the chain, and for a coordinator. */
  hurt?: number | undefined;
  /** A record of a running node is damaged: the node may refuse to read it, and nothing else. */
  rotten?: boolean;
  /** A coordinator that has synced an entry. Until then its admission may need all the others (decision 16). */
  hasTakenPart?: boolean;
  /** A coordinator that was refused with its disk: it takes part in nothing any more. */
  lost?: boolean;
  /** A coordinator that started with an older copy of its disk: it may be refused for that. */
  older?: boolean;
  /** Simulated milliseconds at which its last process ended. */
  endedAt: number;
  /** Simulated milliseconds until which its disk answers nothing. */
  stalledUntil: number;
}

/** The address of a proxy or a server for clients. */
export function clientAddressOf(id: string): string {
  return `${id}:2`;
}

/** The address of the process at a place, for the other processes. */
export function addressOf(id: string): string {
  return `${id}:1`;
}
