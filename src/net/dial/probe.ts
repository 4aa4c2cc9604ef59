import { connect, type Socket } from 'node:net';
import { addressOf } from '../../base/address.js';
import type { ProbeAnswer, Prober } from '../../wire/probe.js';

/** Opens a TCP connection, and closes it at once. */
export const tcpProber: Prober = {
  probe: (address, timeoutMs) =>
    new Promise((resolve) => {
      const socket = dialed(address);
      if (socket === undefined) {
        resolve('silent');
        return;
      }
      const settle = (answer: ProbeAnswer): void => {
        clearTimeout(timer);
        socket.destroy();
        resolve(answer);
      };
      // After a stall of this process the answer may wait in the socket already: it is read first.
      const timer = setTimeout(() => setImmediate(settle, 'silent'), timeoutMs);
      socket.once('connect', () => settle('accepted'));
      socket.on('error', (error) => settle(isRefusal(error) ? 'refused' : 'silent'));
    }),
};

/** Undefined if the address is invalid: Node throws for an impossible port. */
function dialed(address: string): Socket | undefined {
  try {
    return connect(addressOf(address));
  } catch {
    return undefined;
  }
}

/** If a name has several addresses, all of them have to refuse. */
function isRefusal(error: Error): boolean {
  if (error instanceof AggregateError) return error.errors.every(isRefusal);
  return 'code' in error && error.code === 'ECONNREFUSED';
}
