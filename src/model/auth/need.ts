import { keyAfter } from '../../base/key-order.js';
import { Access } from '../../gen/keychaindb/v1/auth.js';

/** Keys from the first one up to, and without, the second; no second key: through the last one. */
export interface Range {
  readonly from: Uint8Array;
  readonly to: Uint8Array | undefined;
}

export const everyKey: Range = { from: new Uint8Array(0), to: undefined };

/** What a permission allows, by the names that users write. */
export const accesses = { read: Access.READ, write: Access.WRITE, both: Access.READ_WRITE };

/** One right that a request needs. */
export type Need =
  | { readonly to: 'read' | 'write'; readonly keys: Range }
  /** The right for all keys that belong to a lease. */
  | { readonly to: 'read' | 'write'; readonly lease: string }
  /** The role root. */
  | { readonly to: 'administer' };

/**
 * All of them. An empty list: any user may send the request. 'no user': it comes before a login. 'perhaps a user': it tells everybody as much
 * as they may know.
 */
export type Needs = readonly Need[] | 'no user' | 'perhaps a user';

export const administer: Needs = [{ to: 'administer' }];

export function toKey(to: 'read' | 'write', key: Uint8Array): Need {
  return { to, keys: keyAlone(key) };
}

/** The range that has only this key. */
export function keyAlone(key: Uint8Array): Range {
  return { from: key, to: keyAfter(key) };
}
