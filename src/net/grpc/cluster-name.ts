import { InterceptingCall, type Interceptor, type Metadata } from '@grpc/grpc-js';
import { toHex } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { plain } from '../../base/terminal-text.js';

const clusterHeader = 'x-keychaindb-cluster';

/** The cluster that a process belongs to; empty while the process doesn't know its cluster. */
export type OwnCluster = () => Uint8Array;

/** For unary calls that only a process of this cluster may answer: its address may have passed to a process of another cluster. */
export function meantFor(cluster: OwnCluster): Interceptor {
  return (options, nextCall) =>
    new InterceptingCall(nextCall(options), {
      start: (metadata, listener, start) => {
        const name = toHex(cluster());
        // A copy: the caller may use its metadata for other calls too.
        const said = metadata.clone();
        if (name !== '') said.set(clusterHeader, name);
        start(said, listener);
      },
    });
}

/**
 * Why a call is refused that is meant for another cluster. A call that names no cluster is served. A process that doesn't
 * know its own cluster yet refuses every call that names one. NO_LEADER: nothing was done, and another address may fare
 * better.
 */
export function whyNotMeant(metadata: Metadata, cluster: OwnCluster): KeychainError | undefined {
  const [named] = metadata.get(clusterHeader);
  if (named === undefined) return undefined;
  const own = toHex(cluster());
  if (named === own) return undefined;
  const theirs = plain(String(named)).slice(0, nameMax);
  const message =
    own === ''
      ? `it does not know its cluster yet, and this was meant for cluster ${theirs}`
      : `it belongs to cluster ${own}, and this was meant for cluster ${theirs}: nothing was done; if the cluster was made anew, restart the proxy or node that asks`;
  return new KeychainError('NO_LEADER', message);
}

/** Characters of the caller's cluster that a message quotes. */
const nameMax = 32;
