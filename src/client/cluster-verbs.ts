import { SocketNetwork } from '../net/dial/network.js';
import type { SecureConnector } from '../net/tls/secure-connector.js';
import {
  type ClusterVerbs,
  type ClusterVerbsOptions,
  retriedVerbs,
} from '../rpc/retry/cluster-verbs.js';

export interface ClientVerbsOptions extends Omit<ClusterVerbsOptions, 'network'> {
  /** Undefined: without TLS. */
  readonly connector?: SecureConnector | undefined;
}

/** The verbs about membership for a client, on connections of their own. */
export function clusterVerbs(options: ClientVerbsOptions): ClusterVerbs {
  const network = new SocketNetwork(undefined, options.connector);
  const verbs = retriedVerbs({ ...options, network });
  return {
    ...verbs,
    close: () => {
      verbs.close();
      network.close();
    },
  };
}
