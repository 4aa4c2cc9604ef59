import { connect, type Socket } from 'node:net';
import { addressOf } from '../../base/address.js';
import type { Prober } from '../../rpc/streams/probe.js';
import { connected } from '../socket/sockets.js';
import { lookupBy, presentAddresses } from './shared-lookup.js';

/** Opens a TCP connection, and closes it at once. It uses no old answer: a refusal at an address that the peer has left would count as its death. */
export const tcpProber: Prober = {
  async probe(address, timeoutMs) {
    let socket: Socket | undefined;
    // After a stall of this process the answer may wait in the socket already: it is read first.
    const giveUp = (): unknown => socket?.destroy(new Error('no answer in time'));
    const timer = setTimeout(() => setImmediate(giveUp), timeoutMs);
    try {
      // Node throws for an impossible port.
      socket = connect({ ...addressOf(address), lookup: lookupBy(presentAddresses) });
      await connected(socket);
      return 'accepted';
    } catch (error) {
      return isRefusal(error as Error) ? 'refused' : 'silent';
    } finally {
      clearTimeout(timer);
      socket?.destroy();
    }
  },
};

/** If a name has several addresses, all of them have to refuse. */
function isRefusal(error: Error): boolean {
  if (error instanceof AggregateError) return error.errors.every(isRefusal);
  return 'code' in error && error.code === 'ECONNREFUSED';
}
