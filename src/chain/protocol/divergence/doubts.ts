import { toMapKey } from '../../../base/bytes.js';
import { commandLine } from '../../../base/shell-command.js';
import { Standing } from '../../../gen/keychaindb/v1/coordinator.js';
import type { TxnNested } from '../../../gen/keychaindb/v1/kv.js';
import type { RequestId } from '../../../gen/keychaindb/v1/log.js';
import {
  endOfPrefix,
  leaseKey,
  leasePrefix,
  objectPrefix,
  sessionKey,
  sessionPrefix,
  usersKey,
} from '../../../log/engine/keys.js';
import { type Claim, callerOf } from '../../../model/auth/claim.js';
import { isRoot } from '../../../model/auth/rights.js';
import { type NameRange, overlaps, rangeOfName } from '../../../model/operations/key-range.js';
import type { Found, FoundLeases, KeyState } from '../../../model/operations/key-state.js';
import type { AskedWrite } from '../../../model/operations/operation.js';
import type { Refusal } from '../messages.js';
import type { NodeState } from '../state.js';
import { nodeOf, type StatePart } from './findings.js';

/*
 * A node refuses the requests that depend on a part of its state which may be wrong (R18), and serves all others. A part is in doubt if
 * it contradicts the node's log, or if it is disputed and the node's side is not upheld.
 */

const objectsName = toMapKey(objectPrefix);
const objectsEnd = toMapKey(endOfPrefix(objectPrefix));

export function partWithPrefix(prefix: Uint8Array): StatePart {
  return { from: toMapKey(prefix), to: toMapKey(endOfPrefix(prefix)) };
}

export function partOfKeys({ from, to }: NameRange): StatePart {
  return { from: objectsName + from, to: to === undefined ? objectsEnd : objectsName + to };
}

/** @param id undefined: all leases */
export function partOfLease(id: string | undefined): StatePart {
  return partWithPrefix(id === undefined ? leasePrefix : leaseKey(id));
}

export function partOfSession(clientId: Uint8Array): StatePart {
  return partWithPrefix(sessionKey(clientId));
}

export const partOfUsers: StatePart = partWithPrefix(usersKey);
/** Everything but sessions. */
export const partOfBackup: StatePart = { from: objectsName, to: toMapKey(sessionPrefix) };

/** False nearly always. Ask this before making a part: it costs a request nothing. */
export function hasDoubts({ findings }: NodeState): boolean {
  return findings.disputes.length > 0 || (findings.damage ?? findings.suspicion) !== undefined;
}

/** Why a request that depends on this part is refused. @param isLocal a local read accepts any node's side of a dispute */
export function whyInDoubt(
  state: NodeState,
  part: StatePart,
  isLocal = false,
): Refusal | undefined {
  const { self, findings } = state;
  const damage = findings.damage ?? findings.suspicion;
  if (damage?.parts?.some((each) => overlaps(each, part)) === true) {
    const message = `the request needs data that is damaged at ${self.id}; nothing was applied`;
    return { reason: 'CORRUPT', message };
  }
  const open = findings.disputes.filter((d) => d.standing !== Standing.UPHELD && overlaps(d, part));
  const dispute = open.find(({ standing }) => standing === Standing.TIED) ?? open[0];
  if (dispute === undefined || (isLocal && findings.damage === undefined)) return undefined;
  const rivals = dispute.rivals.map(nodeOf).join(' and ');
  const what = `the request needs data in which ${self.id} differs from ${rivals}`;
  if (dispute.standing !== Standing.TIED || findings.damage !== undefined) {
    const message = `${what}: the nodes are finding out which is right; nothing was applied`;
    return { reason: 'NOT_SERVING', message };
  }
  const remedy = `\`keychaindb status\` names the data; keep one copy with \`${commandLine(['chain', 'choose'])} ID\``;
  const message = `${what}, and no evidence says which is right: ${remedy}; nothing was applied`;
  return { reason: 'COPIES_DIFFER', message };
}

/** As `whyInDoubt`. After CORRUPT a client could not be sure that its write was not applied. */
export function whyWriteInDoubt(state: NodeState, part: StatePart): Refusal | undefined {
  const refusal = whyInDoubt(state, part);
  return refusal?.reason === 'CORRUPT' ? { ...refusal, reason: 'NOT_SERVING' } : refusal;
}

/** Every request depends on the users. Logins and the role root go on, or no operator could end a tie. */
export function whyUsersInDoubt(state: NodeState, claim: Claim | undefined): Refusal | undefined {
  if (!hasDoubts(state) || typeof claim?.needs === 'string') return undefined;
  const caller = callerOf(claim);
  if (caller !== undefined && isRoot(state.ledger.users, caller)) return undefined;
  return whyWriteInDoubt(state, partOfUsers);
}

/** Only the session tells whether a write has run before. */
export function whySessionInDoubt(state: NodeState, { clientId }: RequestId): Refusal | undefined {
  return hasDoubts(state) ? whyWriteInDoubt(state, partOfSession(clientId)) : undefined;
}

/**
 * The same keys, which report each range that a decision depends on.
 * @param isBlind the decision writes single keys whatever they were, so it depends on no key whose value it does not read
 */
export function reportingKeys(
  keys: KeyState,
  report: (part: StatePart) => void,
  isBlind = false,
): KeyState {
  return {
    find: (name, detail) => {
      if (detail === 'value' || !isBlind) report(partOfKeys(rangeOfName(name)));
      return keys.find(name, detail);
    },
    valueBytes: (name) => keys.valueBytes(name),
    count: (range) => {
      report(partOfKeys(range));
      return keys.count(range);
    },
    entries: (range, limit, reverse, detail) => {
      report(partOfKeys(range));
      return keys.entries(range, limit, reverse, detail);
    },
  };
}

function reportingLeases(leases: FoundLeases, report: (part: StatePart) => void): FoundLeases {
  return {
    ...leases,
    has: (id) => {
      report(partOfLease(id));
      return leases.has(id);
    },
  };
}

/** The state for the decision of a write, which reports each part that the decision depends on. */
export function reportingState(
  found: Found,
  asked: AskedWrite,
  report: (part: StatePart) => void,
): Found {
  const keys = reportingKeys(found.keys, report, isBlind(asked));
  return { ...found, keys, ...(found.leases && { leases: reportingLeases(found.leases, report) }) };
}

function isBlind({ $case, value }: AskedWrite): boolean {
  return $case !== 'txn' || isUnconditional(value);
}

function isUnconditional({ compare, success }: TxnNested): boolean {
  return (
    compare.length === 0 &&
    success.every(({ operation }) => {
      if (operation?.$case === 'txn') return isUnconditional(operation.value);
      return operation?.$case !== 'put' || operation.value.keepLease !== true;
    })
  );
}
