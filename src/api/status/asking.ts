import { isUnanswered } from '../../base/errors.js';
import type {
  ChainStatusResponse,
  ClusterStatusResponse,
} from '../../gen/keychaindb/v1/coordinator.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import { silentGroup } from './stored.js';

export interface StatusAnswers {
  readonly chain: ChainStatusResponse;
  readonly cluster: ClusterStatusResponse;
}

/**
 * The two answers that make a status, for the command line and for GET /v1/status.
 * @param askStored asks a server for its stored view, if no coordinator knows the chain (V5)
 */
export async function askStatus(
  verbs: Pick<ClusterVerbs, 'chainStatus' | 'status'>,
  timeoutMs: number,
  askStored?: () => Promise<ChainStatusResponse | undefined>,
): Promise<StatusAnswers> {
  const asked = [verbs.chainStatus(timeoutMs), verbs.status(timeoutMs)] as const;
  try {
    const [chain, cluster] = await Promise.all(asked);
    return { chain, cluster };
  } catch (error) {
    const chain = isUnanswered(error) ? await askStored?.().catch(() => undefined) : undefined;
    if (chain?.stored === undefined) throw error;
    // A coordinator that has restarted without a quorum still says which of the others answer.
    return { chain, cluster: await asked[1].catch(() => silentGroup(chain)) };
  }
}
