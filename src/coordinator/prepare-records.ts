import { type Clock, pause } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { type PrepareRecordsRequest, RaftService } from '../gen/keychaindb/v1/raft.js';
import { type Method, unary } from '../rpc/method.js';
import { type Network, TransportError } from '../rpc/network.js';

/**
 * Has these coordinators mark their folders for records of a level. A marked one refuses the coordinators of the previous release, so none
 * is marked before all have said that they read the level. Rejects if one does not, or is silent.
 * @param who `majority`: that is enough, and the others are refused if they return with the previous release. `nobody`: all are only asked.
 */
export type PrepareRecords = (
  addresses: readonly string[],
  records: number,
  who: 'all' | 'majority' | 'nobody',
) => Promise<void>;

/** Milliseconds that a coordinator may take to answer, and between two attempts to connect. */
const answerMs = 1_000;
const connectPauseMs = 50;

interface Own {
  /** A machine may not reach its own address from inside. */
  readonly address: string;
  /** Marks the own folder for records of a level; resolves when that is on the disk. */
  raise(records: number): Promise<void>;
}

export function recordPreparer(own: Own, network: Network, clock: Clock): PrepareRecords {
  const ask = async (at: string, request: PrepareRecordsRequest, waits: boolean): Promise<void> => {
    if (at === own.address) return request.dryRun ? undefined : own.raise(request.records);
    const deadline = clock.monotonic() + answerMs;
    for (;;) {
      try {
        const options = { timeoutMs: deadline - clock.monotonic() };
        await network.call(at, RaftService.prepareRecords, request, options);
        return;
      } catch (error) {
        // In a new cluster the other coordinator may not listen yet.
        const isUnsent = error instanceof TransportError && !error.wasSent;
        if (!waits || !isUnsent || clock.monotonic() + connectPauseMs >= deadline) throw error;
        await pause(clock, connectPauseMs);
      }
    }
  };
  return async (addresses, records, who) => {
    const skipsSilent = who === 'majority';
    const answering: string[] = [];
    const check = (at: string): Promise<unknown> =>
      ask(at, { records, dryRun: true }, !skipsSilent).then(
        () => answering.push(at),
        (error: unknown) => (skipsSilent && isAbsent(error)) || Promise.reject(error),
      );
    await Promise.all(addresses.map(check));
    if (2 * answering.length <= addresses.length)
      throw new KeychainError('NO_LEADER', 'no majority of the coordinators answers');
    if (who !== 'nobody') await Promise.all(answering.map((at) => ask(at, { records }, false)));
  };
}

/** An empty server at the address of a voter refuses with NO_LEADER. */
function isAbsent(error: unknown): boolean {
  return error instanceof TransportError || KeychainError.from(error).reason === 'NO_LEADER';
}

/** @param known the newest level of records that this coordinator reads */
export function prepareMethod(id: string, known: number, raise: Own['raise']): Method {
  return unary(RaftService.prepareRecords, async (_call, { records, dryRun }) => {
    if (records > known) {
      const message = `coordinator ${id} reads records through level ${known}, not ${records}: start it with the program of the others`;
      throw new KeychainError('VERSION_UNKNOWN', message);
    }
    if (!dryRun) await raise(records);
    return {};
  });
}
