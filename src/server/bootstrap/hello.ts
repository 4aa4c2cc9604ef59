import { KeychainError } from '../../base/errors.js';
import {
  CoordinatorService,
  type HelloRequest,
  type View,
} from '../../gen/keychaindb/v1/coordinator.js';
import { hasMemberIds, nameOf } from '../../model/servers.js';
import { kindOf, nodesOf } from '../../model/view.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import type { Starting } from './inspect.js';

/* S6: the one request by which a server joins, replaces a lost disk, or changes its name. The cluster decides which of these it is. */

/** Milliseconds that one request may take. */
const askMs = 4_000;

export type HelloOutcome =
  /** `coordinators`: host:port. */
  | { readonly type: 'placed'; readonly coordinators: readonly string[] }
  | { readonly type: 'retired' }
  | { readonly type: 'removed' | 'refused' | 'unreached' | 'unanswered'; readonly why: string };

export function helloOf(
  { id: name, address, witness, wantsSpare: spare }: Starting,
  more: Pick<HelloRequest, 'memberId'> & Partial<HelloRequest>,
): HelloRequest {
  const own = {
    name,
    address,
    spare,
    witness: witness && { id: name, address, zone: witness.zone },
  };
  return { ...own, hasData: false, formerId: '', onlyReplaces: false, ...more };
}

/** Never rejects. @param addresses host:port of servers of the cluster. Replicas among them name the voters. */
export async function sayHello(
  hello: HelloRequest,
  verbs: ClusterVerbs,
  addresses: readonly string[],
): Promise<HelloOutcome> {
  let leader = '';
  try {
    verbs.follow(addresses);
    const status = await verbs.status(askMs, true);
    leader = status.leader;
    const coordinators = Object.values(status.members);
    verbs.follow([...new Set([...addresses, ...coordinators])]);
    const { isRetired } = await verbs.call(CoordinatorService.hello, hello, askMs);
    return isRetired ? { type: 'retired' } : { type: 'placed', coordinators };
  } catch (thrown) {
    const { reason, message: why, metadata } = KeychainError.from(thrown);
    if (reason === 'MEMBER_REMOVED') return { type: 'removed', why };
    if (reason === 'NOT_SERVING' && 'unreached' in metadata) return { type: 'unreached', why };
    if (reason !== 'NO_LEADER') return { type: 'refused', why };
    const advice =
      leader === ''
        ? `no majority of the coordinators answers (${why}). Start the other servers; if they are lost for good, run \`keychaindb recover\``
        : `${leader} leads, but no coordinator has admitted it yet (${why}). If the cluster runs 0.7.0, upgrade it first`;
    return { type: 'unanswered', why: advice };
  }
}

/** Does this view list the server as it runs now? Below record level 6 a view has only names. */
export function isListedAs(view: View | undefined, hello: HelloRequest): boolean {
  const { memberId, name, address, witness } = hello;
  if (view?.ofServers !== true) return false;
  if (hasMemberIds(view) && nameOf(view, memberId) !== name) return false;
  if (witness === undefined) return nodesOf(view).some(({ id }) => id === name);
  const listed = view.witness;
  return listed?.id === name && listed.address === address && listed.zone === witness.zone;
}

/** A replica joins the Raft group only at record level 6, so below it a silent leader means nothing. */
export function needsLeader(view: View | undefined, name: string): boolean {
  const isReplica = nodesOf(view).some((m) => m.id === name && kindOf(m) === 'replica');
  return view === undefined || hasMemberIds(view) || !isReplica;
}
