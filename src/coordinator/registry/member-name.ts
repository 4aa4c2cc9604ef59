import { isWildcard } from '../../base/address.js';
import { KeychainError } from '../../base/errors.js';
import { idBytesMax } from '../../base/limits.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import { kindOf, nodesOf } from '../../model/view.js';

/** Letters of a host and port. */
const addressBytesMax = 261;
/** Removed ids that are remembered one by one. */
export const removedIdsMax = 1_000;
/** The largest chain length that can be set: every member of the chain stores every write. */
export const chainLengthMax = 64;
/** Members of all kinds: every view lists all of them, and goes to every process. */
export const membersMax = 1_024;

/** Checks the id and the address of a node or a coordinator. Throws KeychainError BAD_REQUEST. */
export function checkMember(id: string, address: string): void {
  const wrong = wrongMember(id, address);
  if (wrong !== undefined) throw wrong;
}

/** Like `checkMember`, but returns the error; undefined if id and address are valid. */
export function wrongMember(id: string, address: string): KeychainError | undefined {
  const wrong = wrongId(id);
  if (wrong !== '') return new KeychainError('BAD_REQUEST', `id: ${wrong}`, { field: 'id' });
  const isWellFormed = address.length <= addressBytesMax && isAddress(address);
  if (isWellFormed && !isWildcard(address)) return undefined;
  const what = isWellFormed ? 'an address that others can dial' : 'host:port';
  const message = `address: ${what} is wanted, not "${address.slice(0, 80)}"`;
  return new KeychainError('BAD_REQUEST', message, { field: 'address' });
}

/** Describes valid ids of processes; '' if this one is valid. Ids travel in headers, and in names of metrics. */
export function wrongId(id: string): string {
  const isWellFormed = id !== '' && id.length <= idBytesMax && !/[^\w.@-]/.test(id);
  // Messages contain maps with ids as keys, and these can't hold this key.
  if (isWellFormed && id !== '__proto__') return '';
  return `1 to ${idBytesMax} letters, digits, dots, dashes, underscores and @, and not __proto__`;
}

function isAddress(address: string): boolean {
  const match = /^(?:[^\s:/]+|\[[0-9a-fA-F:]+\]):(\d{1,5})$/.exec(address);
  return match !== null && Number(match[1]) <= 65_535;
}

/**
 * Checks ids that an operator names before they get into the log, which every coordinator keeps and decides again. Ids of
 * members are never refused, even if an earlier version has let in longer ones. Throws KeychainError BAD_REQUEST.
 */
export function checkNamed(field: string, ids: readonly string[], view: View): void {
  const most = Math.max(chainLengthMax, view.members.length);
  if (ids.length > most) {
    const message = `${field}: at most ${most} ids, not ${ids.length}: name members of the chain, each once`;
    throw new KeychainError('BAD_REQUEST', message, { field });
  }
  const known = new Set([...view.members, ...view.others].map((m) => m.id));
  const long = ids.find((id) => id.length > idBytesMax && !known.has(id));
  if (long === undefined) return;
  const message = `${field}: an id has at most ${idBytesMax} letters, not ${long.length}: name a member of the chain`;
  throw new KeychainError('BAD_REQUEST', message, { field });
}

/** Would a node that joins now be a replica? Learners, and members that are down, keep their claim to a place. */
export function isChainFull(view: View): boolean {
  const { length, membersAtLength = length } = view;
  return (
    length > 0 && nodesOf(view).filter((m) => kindOf(m) !== 'replica').length >= membersAtLength
  );
}

/** Why no further member is taken in; '' if there is room. */
export function whyFull({ members, others }: View): string {
  const count = members.length + others.length;
  if (count < membersMax) return '';
  return `there are ${count} members, and the limit is ${membersMax}: remove one first (keychaindb chain remove ID)`;
}
