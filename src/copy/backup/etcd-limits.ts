import { compareSync } from 'bcryptjs';
import { KeychainError } from '../../base/errors.js';
import {
  keyBytesCeiling,
  keyBytesMaxDefault,
  leaseKeyBytesMax,
  leasesMax,
  valueBytesCeiling,
  valueBytesMaxDefault,
} from '../../base/limits.js';
import type { User } from '../../gen/etcdstorage/storage.js';
import type { KeyValue } from '../../gen/mvccpb/kv.js';
import { fromBcrypt } from '../../model/auth/password.js';
import { keyBytesFlag, valueBytesFlag } from '../../model/operations/limits.js';

/* What an etcd may hold, and a cluster of ours takes only with a flag, only in part, or not at all. */

const sizeLimits = [
  { part: 'key', flag: keyBytesFlag, usual: keyBytesMaxDefault, ceiling: keyBytesCeiling },
  { part: 'value', flag: valueBytesFlag, usual: valueBytesMaxDefault, ceiling: valueBytesCeiling },
] as const;
/** The entry that ends a lease names its keys, and must fit into a message. */
const leaseKeyBytesCeiling = 3 * leaseKeyBytesMax;
/** Rounds of bcrypt that the search for empty passwords may take: 128 users with etcd's default cost. */
const bcryptRoundsMax = 128 << 10;

/** Checks the live keys of a snapshot. Its methods throw BAD_REQUEST if no flag lets a server take them. */
export class KeyLimits {
  readonly #largest = new Map<string, { readonly length: number; readonly warning: string }>();
  readonly #leaseBytes = new Map<string, number>();

  check(stored: KeyValue): void {
    const { key, lease } = stored;
    if (lease !== '0') this.#leaseBytes.set(lease, (this.#leaseBytes.get(lease) ?? 0) + key.length);
    for (const { part, flag, usual, ceiling } of sizeLimits) {
      const { length } = stored[part];
      if (length <= usual || length <= (this.#largest.get(part)?.length ?? 0)) continue;
      const name = JSON.stringify(Buffer.from(key.subarray(0, 200)).toString());
      const what = `${name}: the ${part} has ${length} bytes`;
      if (length > ceiling)
        throw refusal(`${what}, and ${flag} allows ${ceiling} at most: delete the key`);
      const warning = `${what}: start all servers with ${flag} ${length} or more`;
      this.#largest.set(part, { length, warning });
    }
  }

  /** After the last key. */
  warnings(): readonly string[] {
    const warnings = Array.from(this.#largest.values(), ({ warning }) => warning);
    for (const [id, bytes] of this.#leaseBytes) {
      if (bytes < leaseKeyBytesMax) continue;
      const what = `the names of the keys of the lease ${BigInt.asUintN(64, BigInt(id)).toString(16)} have ${bytes} bytes`;
      const remedy = 'spread these keys over several leases';
      if (bytes > leaseKeyBytesCeiling)
        throw refusal(`${what}, and a restore takes ${leaseKeyBytesCeiling} at most: ${remedy}`);
      warnings.push(
        `${what}, and the limit is ${leaseKeyBytesMax}: the keys are kept, but each further put with this lease fails, also in \`move follow\`. To avoid that, ${remedy} in etcd, and take another snapshot`,
      );
    }
    return warnings;
  }
}

function refusal(text: string): KeychainError {
  return new KeychainError('BAD_REQUEST', `${text} in etcd, and take another snapshot`);
}

export function leaseWarnings(count: number): readonly string[] {
  if (count < leasesMax) return [];
  return [
    `etcd has ${count} leases, and the limit is ${leasesMax}: all are kept, but new ones are refused until enough have ended`,
  ];
}

/** Names the users who cannot log in with the password that they have in etcd. */
export function passwordWarnings(users: readonly User[]): readonly string[] {
  const remedy = 'set one with `keychaindb user passwd`';
  const warnings: string[] = [];
  let [rounds, unchecked] = [0, 0];
  for (const { name, password: hash } of users) {
    if (hash === '') continue;
    const whose = `the password of ${JSON.stringify(name)}`;
    if (fromBcrypt(hash) === undefined) {
      warnings.push(`${whose} is no bcrypt hash: ${remedy}`);
      continue;
    }
    rounds += 2 ** Number(hash.slice(4, 6));
    if (rounds > bcryptRoundsMax) unchecked += 1;
    else if (compareSync('', hash))
      warnings.push(`${whose} is empty, so the user can log in only by certificate: ${remedy}`);
  }
  if (unchecked > 0)
    warnings.push(
      `the passwords of ${unchecked} users were not checked. An empty one allows no login: ${remedy}`,
    );
  return warnings;
}
