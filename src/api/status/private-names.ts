import { noBytes } from '../../base/bytes.js';
import type { ChainStatusResponse, NodeStatus } from '../../gen/keychaindb/v1/coordinator.js';
import { askedOf, responseTo } from '../../model/operations/lookup.js';
import type { Executor } from '../../rpc/operations.js';

/* Anybody may ask for the status. But the findings of a node name keys, prefixes and roles, which only root may see. */

/** Milliseconds that a node may take to say who the caller is. */
const timeoutMs = 500;
const hidden = '(only root sees the details)';

/** The status as this caller may see it. If no node says who that is, it is not root. */
export async function statusFor(
  token: string | undefined,
  status: ChainStatusResponse,
  proxy: Pick<Executor, 'execute'>,
): Promise<ChainStatusResponse> {
  if (!status.nodes.some(hasNames)) return status;
  const operation = askedOf('getAuth', { local: true, summary: true });
  const { result } = await proxy.execute({ id: 0, timeoutMs, trace: noBytes, token, operation });
  const caller = responseTo('getAuth', result);
  if (caller !== undefined && (!caller.enabled || caller.isRoot)) return status;
  return { ...status, nodes: status.nodes.map(withoutNames) };
}

function hasNames({ damage, store, vitals }: NodeStatus): boolean {
  return !!(damage || store?.suspicion || store?.disputes.length || vitals?.nearLimits);
}

function withoutNames(node: NodeStatus): NodeStatus {
  const { damage, store, vitals } = node;
  const limits = vitals?.nearLimits?.limits.map((each) => ({
    ...each,
    heaviest: each.heaviest && hidden,
  }));
  return {
    ...node,
    damage: damage && hidden,
    store: store && {
      ...store,
      suspicion: store.suspicion && hidden,
      disputes: store.disputes.map((each) => ({ ...each, part: `a part ${hidden}` })),
    },
    vitals: vitals && { ...vitals, nearLimits: limits && { limits } },
  };
}
