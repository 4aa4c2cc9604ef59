import { KeychainError } from '../base/errors.js';
import type { SnapshotRequest, SnapshotResponse } from '../gen/etcdserverpb/maintenance.js';
import type { Acceptor, Channel } from '../wire/channel.js';
import type { Call } from './call.js';
import { toStreamError } from './errors.js';
import { storageVersion } from './version.js';

/** Writes a backup with the rights of the caller. Rejects if `send` does. */
export type SaveBackup = (call: Call, send: (bytes: Uint8Array) => Promise<void>) => Promise<void>;

/** Bytes in one message: far below the 4 MiB that gRPC clients accept by default. */
const blobBytes = 256 << 10;
/** Backups that one process sends at a time. Each may hold 16 MiB of changes. */
const backupsMax = 4;

/** Maintenance.Snapshot sends a backup in our own format, as fast as the client takes it. */
export function acceptSnapshots(
  begin: (token: string | undefined) => Call,
  save: SaveBackup,
): Acceptor<SnapshotResponse, SnapshotRequest> {
  let running = 0;
  const serve = async (channel: Channel<SnapshotResponse>): Promise<void> => {
    running += 1;
    try {
      if (running > backupsMax) {
        throw new KeychainError('OVERLOADED', `${backupsMax} backups are running already`);
      }
      await save(begin(channel.token), (bytes) => send(channel, bytes));
      channel.close('the backup is complete');
    } catch (thrown) {
      const error = toStreamError(thrown);
      channel.close(error.message, error);
    } finally {
      running -= 1;
    }
  };
  return (channel) => {
    void serve(channel);
    const ignore = (): void => undefined;
    return { message: ignore, finished: ignore, drain: ignore, closed: ignore };
  };
}

async function send(channel: Channel<SnapshotResponse>, bytes: Uint8Array): Promise<void> {
  for (let at = 0; at < bytes.byteLength; at += blobBytes) {
    const blob = bytes.subarray(at, at + blobBytes);
    // The size of a backup is unknown until its end. Clients read until the stream ends.
    if (!channel.send({ header: undefined, remainingBytes: 0, blob, version: storageVersion })) {
      throw new KeychainError('SHUTTING_DOWN', 'the client of the backup is gone');
    }
    await channel.drained();
  }
}
