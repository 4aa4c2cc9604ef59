import { fromMapKey } from '../../../base/bytes.js';
import { type Claim, whyRefused } from '../../../model/auth/claim.js';
import { keyAlone, type Range } from '../../../model/auth/need.js';
import { isStandby } from '../../../model/auth/users.js';
import { type Ledger, stagedVersionsOf } from '../../ledger/ledger.js';
import { whyUsersInDoubt } from '../divergence/doubts.js';
import type { Refusal } from '../messages.js';
import { hasReadLease } from '../reads/read-lease.js';
import type { NodeState } from '../state.js';

/*
 * Nodes decide on the rights of users, with the newest entries of their log. Every serving node has synced an entry before it is committed. So no node
 * serves a user after the change that takes the right away was acknowledged. Call this only where the log is known to have every
 * acknowledged entry, i.e. with a read lease: a node that was left behind would refuse new users.
 */

/**
 * Why a request is refused; undefined: it is permitted.
 * @param showsLeasedKeys the response names the committed keys of a lease, also those that a staged write detaches
 */
export function whyNotPermitted(
  state: NodeState,
  claim: Claim | undefined,
  showsLeasedKeys = false,
): Refusal | undefined {
  const { ledger } = state;
  const doubt = whyUsersInDoubt(state, claim);
  if (doubt !== undefined) return doubt;
  if (!ledger.users.enabled) return undefined;
  if (claim === undefined) return justEnabled;
  const error = whyRefused(ledger.users, claim, keysOfLease(ledger, showsLeasedKeys));
  return error && { reason: error.reason, message: error.message };
}

/** Without a read lease, another node may be the head by now, and know newer users and quotas. */
export function ifCertain(state: NodeState, refusal: Refusal, now: number): Refusal {
  return hasReadLease(state, now) ? refusal : uncertain;
}

const uncertain: Refusal = {
  reason: 'LEASE_EXPIRED',
  message: 'the head can not tell whether it knows all users and quotas; nothing was applied',
};

const standby: Refusal = {
  reason: 'STANDBY',
  message:
    'this cluster is a standby of etcd, until `keychaindb move switch --to keychaindb`; nothing was applied',
};

/** M1: a standby refuses the writes, keepalives and strong reads of clients. */
export function whyStandby({ users }: Ledger): Refusal | undefined {
  return isStandby(users) ? standby : undefined;
}

/** The shell looks at tokens only while users are needed. */
const justEnabled: Refusal = {
  reason: 'NOT_SERVING',
  message: 'the cluster began to need users while the request waited; nothing was applied',
};

function keysOfLease(ledger: Ledger, withDetached: boolean): (id: string) => Iterable<Range> {
  const { granted, attaching } = ledger.leases;
  return function* keys(id) {
    for (const names of [granted.get(id)?.keys, attaching.get(id)]) {
      for (const name of names ?? []) {
        // The write that detaches the key may be acknowledged already (R15).
        const newest = withDetached ? undefined : stagedVersionsOf(ledger, name)?.at(-1);
        if (newest === undefined || newest.lease === id) yield keyAlone(fromMapKey(name));
      }
    }
  };
}
