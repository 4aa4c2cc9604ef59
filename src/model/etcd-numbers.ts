import { hash } from 'node:crypto';
import { toHex } from '../base/bytes.js';
import type { View } from '../gen/keychaindb/v1/coordinator.js';
import { serverNamed } from './servers.js';
import { etcdMembersOf } from './view.js';

/* etcd's API knows clusters and members by numbers, which are written in decimal here. */

/** These have 63 bits, because some clients read them with a sign, and are never 0. */
export function numberOf(bytes: Uint8Array): string {
  const first = Buffer.alloc(8);
  first.set(bytes.subarray(0, 8));
  return String(BigInt.asUintN(63, first.readBigUInt64BE()) || 1n);
}

/** The number of a separate process, and of a server that has joined below record level 6. */
export function numberOfName(name: string): string {
  return numberOf(hash('sha256', name, 'buffer'));
}

/** A number that no other cluster has, and no earlier member. No name has a space, and no epoch comes twice. */
export function newNumber({ clusterId, epoch }: View, nameOrAddress: string): string {
  return numberOfName(`${toHex(clusterId)} ${epoch} ${nameOrAddress}`);
}

/** A server keeps the number that `MemberAdd` gave it before it had a name. */
export function memberNumberIn(view: View | undefined, name: string): string {
  const announced = etcdMembersOf(view).find(({ node }) => node === name);
  return announced?.id ?? serverNamed(view, name)?.etcdId ?? numberOfName(name);
}
