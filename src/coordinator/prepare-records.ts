import { Metadata } from '@grpc/grpc-js';
import type { Clock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { recordLevelKnown } from '../base/record-level.js';
import { RaftClient, type RaftServer } from '../gen/keychaindb/v1/raft.js';
import { answer } from '../net/grpc/grpc-answer.js';
import { introducing } from '../net/grpc/grpc-handshake.js';
import type { Handshake } from '../net/grpc/handshake.js';
import { credentialsOf } from '../net/tls/grpc-credentials.js';
import { callOnce } from './one-call.js';

/**
 * Asks a coordinator, also this one, to mark its folder for records of this level; resolves when the folder is marked. Rejects if the
 * coordinator runs an older program, or does not answer in time.
 */
export type PrepareRecords = (address: string, records: number, timeoutMs: number) => Promise<void>;

/** Asks over a separate connection, as this happens only once for each level. */
export function askToPrepare(clock: Clock, handshake: Handshake): PrepareRecords {
  // In a new cluster the other coordinator may not listen yet, so the call waits for a connection.
  const options = {
    interceptors: [introducing(handshake)],
    'grpc.initial_reconnect_backoff_ms': 50,
  };
  return async (address, records, timeoutMs) => {
    const client = new RaftClient(address, credentialsOf(handshake.connector), options);
    await callOnce(client, clock.wall() + timeoutMs, (service, call, done) =>
      service.prepareRecords({ records }, new Metadata({ waitForReady: true }), call, done),
    );
  };
}

/** @param raise marks the own folder for records of a level; resolves when that is on the disk */
export function preparesRecords(
  id: string,
  raise: (records: number) => Promise<void>,
): RaftServer['prepareRecords'] {
  const prepare = async (records: number): Promise<Record<string, never>> => {
    if (records > recordLevelKnown) {
      const message = `coordinator ${id} reads records through level ${recordLevelKnown}, not ${records}: start it with the program of the others`;
      throw new KeychainError('VERSION_UNKNOWN', message);
    }
    await raise(records);
    return {};
  };
  return ({ request }, callback) => answer(prepare(request.records), callback);
}
