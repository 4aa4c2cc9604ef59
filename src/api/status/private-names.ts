import { noBytes } from '../../base/bytes.js';
import type {
  ChainStatusResponse,
  NearLimit,
  NodeStatus,
} from '../../gen/keychaindb/v1/coordinator.js';
import type { GetAuthResponse } from '../../gen/keychaindb/v1/kv.js';
import { askedOf, responseTo } from '../../model/operations/lookup.js';
import { roughFullness } from '../../model/operations/quota.js';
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
  const [newest] = status.nodes.filter(hasNames).sort((a, b) => b.watermark - a.watermark);
  if (newest === undefined) return status;
  const ask = async (local: boolean, node = ''): Promise<GetAuthResponse | undefined> => {
    const operation = askedOf('getAuth', { local, node, summary: true });
    const { result } = await proxy.execute({ id: 0, timeoutMs, trace: noBytes, token, operation });
    return responseTo('getAuth', result);
  };
  // If the chain is down, the users must be as new as the findings. The node of this server may be far behind.
  const caller = (await ask(false)) ?? (await ask(true, newest.id));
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
    ...(each.name.startsWith('quota-') && { used: roughUsage(each) }),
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

/** The exact usage of a prefix would show each write to it. */
function roughUsage({ used, max }: NearLimit): number {
  return Math.floor(roughFullness(used / max) * max);
}
