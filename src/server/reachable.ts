import { KeychainError } from '../base/errors.js';
import { RaftService } from '../gen/keychaindb/v1/raft.js';
import { type Method, unary } from '../rpc/method.js';
import type { Prober } from '../rpc/streams/probe.js';
import { askAll } from './ask-all.js';
import type { Host } from './host.js';

/*
 * A join is whole or refused. A server that the others can't dial would be registered, never catch up, and stand in the way of
 * the next one. So before it asks for anything, it listens for a moment, and the coordinators try its address.
 */

/** Milliseconds that a coordinator waits for the connection. */
const probeMs = 2_000;

export function probeMethod(prober: Prober): Method {
  return unary(RaftService.probeAddress, async (_call, { address }) => ({
    isReachable: (await prober.probe(address, probeMs)) === 'accepted',
  }));
}

export interface JoiningServer {
  /** host:port that it listens on, and that it advertises. */
  readonly listen: string;
  readonly address: string;
  readonly host: Host;
}

/** Rejects with NOT_SERVING if coordinators have tried the address, and none has reached it. */
export async function probeOwnAddress(
  { listen, address, host }: JoiningServer,
  coordinators: readonly string[],
): Promise<void> {
  const { answers } = await askAll(coordinators, (coordinator) =>
    host.network.call(
      coordinator,
      RaftService.probeAddress,
      { address },
      { timeoutMs: 2 * probeMs },
    ),
  );
  if (answers.length === 0 || answers.some(({ isReachable }) => isReachable)) return;
  const message = `this server listens on ${listen}, and no coordinator can connect to it at ${address} yet. A new name may take a minute to resolve; if this lasts, correct --advertise or its entry in --cluster, or open the firewall`;
  throw new KeychainError('NOT_SERVING', message);
}
