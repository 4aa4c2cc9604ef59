import type { Users } from '../auth/users.js';
import type { DeleteRecord } from '../gen/keychaindb/v1/log.js';
import type { KeyState } from './key-state.js';

/** The leases after all entries before a write. */
export interface FoundLeases {
  has(id: string): boolean;
  /** The deletions of all keys that belong to a lease. */
  deletionsOf(id: string): readonly DeleteRecord[];
  /** An id that no lease has, or had. */
  freeId(): string;
}

/** The state that a write is decided on. */
export interface Found {
  readonly keys: KeyState;
  /** Absent: the write was decided before, and not refused. So its leases existed. */
  readonly leases?: FoundLeases;
  /** All users after all entries before. Absent: as for leases. */
  readonly users?: Users;
  /** Where history begins after all entries before (R20). */
  readonly historyFrom?: () => number;
}
