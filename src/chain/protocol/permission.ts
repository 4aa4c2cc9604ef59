import { type Claim, whyRefused } from '../../auth/claim.js';
import { keyAlone, type Range } from '../../auth/need.js';
import { fromMapKey } from '../../base/bytes.js';
import type { Ledger } from '../ledger/ledger.js';
import { whyUsersInDoubt } from './doubts.js';
import type { Refusal } from './messages.js';
import type { NodeState } from './state.js';

/*
 * Nodes decide on the rights of users, with the newest entries of their log. Every serving node has synced an entry before it is committed. So no node
 * serves a user after the change that takes the right away was acknowledged. Call this only where the log is known to have every
 * acknowledged entry, i.e. with a read lease: a node that was left behind would refuse new users.
 */

/** Why a request is refused; undefined: it is permitted. */
export function whyNotPermitted(state: NodeState, claim: Claim | undefined): Refusal | undefined {
  const { ledger } = state;
  const doubt = whyUsersInDoubt(state, claim);
  if (doubt !== undefined) return doubt;
  if (!ledger.users.enabled) return undefined;
  if (claim === undefined) return justEnabled;
  const error = whyRefused(ledger.users, claim, keysOfLease(ledger));
  return error && { reason: error.reason, message: error.message };
}

/** The shell looks at tokens only while users are needed. */
const justEnabled: Refusal = {
  reason: 'NOT_SERVING',
  message: 'the cluster began to need users while the request waited; nothing was applied',
};

function keysOfLease({ leases }: Ledger): (id: string) => Iterable<Range> {
  return function* keys(id) {
    for (const name of leases.granted.get(id)?.keys ?? []) yield keyAlone(fromMapKey(name));
    for (const name of leases.attaching.get(id) ?? []) yield keyAlone(fromMapKey(name));
  };
}
