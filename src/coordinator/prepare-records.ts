import { type Clock, pause } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { RaftService } from '../gen/keychaindb/v1/raft.js';
import { type Method, unary } from '../rpc/method.js';
import { type Network, TransportError } from '../rpc/network.js';

/**
 * Asks a coordinator, also this one, to mark its folder for records of this level; resolves when the folder is marked. Rejects if the
 * coordinator can't read them, lacks the method, or does not answer in time.
 */
export type PrepareRecords = (address: string, records: number, timeoutMs: number) => Promise<void>;

/** Milliseconds between two attempts to connect. */
const connectPauseMs = 50;

export function askToPrepare(network: Network, clock: Clock): PrepareRecords {
  return async (address, records, timeoutMs) => {
    const deadline = clock.monotonic() + timeoutMs;
    for (;;) {
      try {
        const options = { timeoutMs: deadline - clock.monotonic() };
        await network.call(address, RaftService.prepareRecords, { records }, options);
        return;
      } catch (error) {
        // In a new cluster the other coordinator may not listen yet.
        const isUnsent = error instanceof TransportError && !error.wasSent;
        if (!isUnsent || clock.monotonic() + connectPauseMs >= deadline) throw error;
        await pause(clock, connectPauseMs);
      }
    }
  };
}

/**
 * @param known the newest level of records that this coordinator reads
 * @param raise marks the own folder for records of a level; resolves when that is on the disk
 */
export function prepareMethod(
  id: string,
  known: number,
  raise: (records: number) => Promise<void>,
): Method {
  return unary(RaftService.prepareRecords, async (_call, { records }) => {
    if (records > known) {
      const message = `coordinator ${id} reads records through level ${known}, not ${records}: start it with the program of the others`;
      throw new KeychainError('VERSION_UNKNOWN', message);
    }
    await raise(records);
    return {};
  });
}
