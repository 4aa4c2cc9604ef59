import { noBytes } from '../base/bytes.js';
import { pause, systemClock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { systemRandom } from '../base/random.js';
import { version } from '../base/version.js';
import type { NodeHandle } from '../chain/node.js';
import { sameName } from '../chain/protocol/views.js';
import { startNode } from '../chain/runtime.js';
import { ChainService } from '../gen/keychaindb/v1/chain.js';
import { CoordinatorService } from '../gen/keychaindb/v1/coordinator.js';
import type { EventLog } from '../log/event-log.js';
import { dialStream } from '../net/dial/framed-dialer.js';
import { clusterVerbs } from '../retry/cluster-verbs.js';
import { compactionOf, comparePaceOf, limitsOf, timingOf } from './flags/options.js';
import type { ListeningNode } from './node-listener.js';

/** @param numbers the number of this incarnation, and that of the first one in this process */
export function startIncarnation(
  node: ListeningNode,
  log: EventLog,
  numbers: { readonly incarnation: number; readonly process: number },
): Promise<NodeHandle> {
  const { flags, telemetry, folder, meter, fatal, address, connections } = node;
  return startNode({
    version: version(),
    identity: { id: flags.id, storeId: folder.storeId, address, ...numbers },
    chainId: 1,
    clock: systemClock,
    random: systemRandom,
    timing: timingOf(flags),
    log,
    join: flags.join,
    peers: dialStream(connections, 'peers', ChainService.peer),
    links: dialStream(connections, 'links', ChainService.follow),
    coordinators: {
      addresses: flags.coordinators,
      dialer: dialStream(connections, 'heartbeats', CoordinatorService.heartbeat),
    },
    limits: limitsOf(flags),
    compaction: compactionOf(flags),
    compare: comparePaceOf(flags),
    objectCacheBytes: flags.objectCacheBytes,
    ...(flags.authTokenTtl !== undefined && { tokenTtlMs: flags.authTokenTtl }),
    fatal,
    notice: (text) => {
      if (text !== '') telemetry.log.warn(text);
    },
    telemetry: {
      meter,
      sink: telemetry.traces,
      originMs: () => telemetry.wall.origin(),
      contentBytes: telemetry.contentBytes,
    },
  });
}

/** Milliseconds that a stopping node may take to leave the chain; then it ends anyway. */
const leaveMs = 2_000;
/** Milliseconds for which the node still answers after it has left: it tells others that it stopped, and names the head. */
const answerOnMs = 200;

/** R16: if a node says that it leaves, the chain goes on at once; otherwise the chain would wait for a read lease. */
export async function leaveChain(
  handle: NodeHandle,
  { flags, telemetry, handshake }: ListeningNode,
): Promise<void> {
  const { id, coordinators } = flags;
  if (!isMember(handle)) return;
  const verbs = clusterVerbs({
    ...{ addresses: coordinators, clock: systemClock, handshake },
    cluster: () => handle.state.seen?.clusterId ?? noBytes,
  });
  const deadline = systemClock.monotonic() + leaveMs;
  try {
    await verbs.drainMember({ id, expectedEpoch: 0 }, leaveMs);
    const left = Math.max(0, deadline - systemClock.monotonic());
    await Promise.race([handle.removed, pause(systemClock, left)]);
    await pause(systemClock, answerOnMs);
  } catch (error) {
    const { message } = KeychainError.from(error);
    telemetry.log.warn(`${id} ends without having left the chain: ${message}`);
  } finally {
    verbs.close();
  }
}

function isMember({ state }: NodeHandle): boolean {
  return state.seen?.members.some((m) => sameName(m, state.self)) === true;
}
