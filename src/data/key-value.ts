import type { Version } from '../gen/keychaindb/v1/log.js';

/** The newest committed version of a key as the store has it. */
export interface KeyValue {
  readonly value: Uint8Array;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  /** Log index of the entry that wrote it. Absent: 0.1.0 wrote it, and its index is its revision. */
  readonly index?: number | undefined;
  /** The version before it. Absent: there was none, or 0.1.0 wrote this version. */
  readonly replaced?: Version | undefined;
  /** The lease that the key belongs to. */
  readonly lease?: string | undefined;
  /** The size of the value, if it was left out. */
  readonly valueBytes?: number | undefined;
}

/** Names a version, so that the next one can say what it replaced. */
export function versionOf({
  modRevision,
  index = modRevision,
}: Pick<KeyValue, 'modRevision' | 'index'>): Version {
  return { revision: modRevision, index };
}
