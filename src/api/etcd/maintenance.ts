import { createHash } from 'node:crypto';
import { status as grpcStatus } from '@grpc/grpc-js';
import { noBytes } from '../../base/bytes.js';
import { type Clock, pause } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import {
  type AlarmMember,
  type AlarmRequest,
  AlarmRequest_AlarmAction,
  type AlarmResponse,
  AlarmType,
  type SnapshotRequest,
  type SnapshotResponse,
} from '../../gen/etcdserverpb/maintenance.js';
import { memberNumberIn } from '../../model/etcd-numbers.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import type { Acceptor, Channel } from '../../rpc/streams/channel.js';
import { needRoot, needUser } from './auth.js';
import { type EtcdCall, storageVersion } from './call.js';
import { EtcdError, etcdError, failStream } from './errors.js';
import { plainPage } from './keys.js';
import { newestRevision } from './revision.js';

interface AlarmOptions {
  readonly clock: Clock;
  readonly coordinators: Pick<ClusterVerbs, 'chainStatus'>;
}

/** Milliseconds that a coordinator may take to answer. */
const askMs = 500;
/** A call to disarm checks at this interval, so many times, whether the alarm has ended. */
const disarmPollMs = 100;
const disarmPolls = 35;

/** The head's alarm and quota (R31), from its heartbeats. There are none if no coordinator answers. */
export async function spaceOfHead({ coordinators }: Pick<AlarmOptions, 'coordinators'>): Promise<{
  readonly alarms: readonly AlarmMember[];
  readonly quotaBytes: number;
}> {
  const status = await coordinators.chainStatus(askMs).catch(() => undefined);
  const [head] = status?.view?.members ?? [];
  const node = status?.nodes.find((n) => n.id === head?.id && n.incarnation === head.incarnation);
  const quotaBytes = node?.vitals?.quotaBytes ?? 0;
  if (!node?.vitals?.noSpace) return { alarms: [], quotaBytes };
  return {
    alarms: [{ memberID: memberNumberIn(status?.view, node.id), alarm: AlarmType.NOSPACE }],
    quotaBytes,
  };
}

/**
 * The alarm follows the free space, so nobody can set or clear it. Scripts for etcd write right after they have disarmed it. That call
 * therefore waits a moment for the alarm to end, and names it if it did.
 */
export async function alarm(
  call: EtcdCall,
  { action }: AlarmRequest,
  options: AlarmOptions,
): Promise<AlarmResponse> {
  await (action === AlarmRequest_AlarmAction.GET ? needUser(call) : needRoot(call));
  if (action === AlarmRequest_AlarmAction.ACTIVATE) {
    const text =
      'etcdserver: an alarm cannot be activated; NOSPACE follows the free space and --quota-bytes';
    throw new EtcdError(grpcStatus.UNIMPLEMENTED, text);
  }
  const header = call.header(await newestRevision(call));
  const { alarms } = await spaceOfHead(options);
  if (action === AlarmRequest_AlarmAction.GET || alarms.length === 0) return { header, alarms };
  for (let poll = 0; poll < disarmPolls; poll += 1) {
    await pause(options.clock, disarmPollMs);
    if ((await spaceOfHead(options)).alarms.length === 0) return { header, alarms };
  }
  return { header, alarms: [] };
}

/**
 * Hashes the keys and values of one revision in the store of one node. Equal data has equal hashes; etcd hashes other bytes.
 * @param node '': any node
 */
export async function hashKeys(call: EtcdCall, revision: number, node: string): Promise<number> {
  const first = { ...plainPage, limit: 10_000, revision, node, local: node !== '' };
  const sum = createHash('sha256');
  let page: Uint8Array = noBytes;
  do {
    // Each page has its own deadline: a large store takes as long as the client waits.
    const part = await call.renewed().run('range', { ...first, page });
    for (const { key, value, revision: modified } of part.entries) {
      sum.update(`${key.byteLength} ${value.byteLength} ${modified} `).update(key).update(value);
    }
    page = part.page;
    if (call.isGone) throw etcdError('timedOut');
  } while (page.byteLength > 0);
  return sum.digest().readUInt32BE();
}

/** Writes a backup with the rights of the caller, and resolves with its trailer. Rejects if `send` does. */
export type SaveBackup = (
  call: EtcdCall,
  send: (bytes: Uint8Array) => Promise<void>,
) => Promise<Uint8Array>;

/** Bytes in one message: far below the 4 MiB that gRPC clients accept by default. */
const blobBytes = 256 << 10;
/** A trailer ends with a SHA-256. */
const trailerBytesMin = 32;
/** Backups that one process sends at a time. Each may hold 16 MiB of changes. */
const backupsMax = 4;

/** Maintenance.Snapshot sends a backup in our own format, as fast as the client takes it. */
export function acceptSnapshots(
  begin: (token: string | undefined) => EtcdCall,
  save: SaveBackup,
): Acceptor<SnapshotResponse, SnapshotRequest> {
  let running = 0;
  const serve = async (channel: Channel<SnapshotResponse>): Promise<void> => {
    running += 1;
    try {
      if (running > backupsMax) {
        throw new KeychainError('OVERLOADED', `${backupsMax} backups are running already`);
      }
      const trailer = await save(begin(channel.token), (bytes) =>
        send(channel, bytes, trailerBytesMin),
      );
      await send(channel, trailer, 0);
      channel.close('the backup is complete');
    } catch (thrown) {
      failStream(channel, thrown);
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

/** The size of a backup is unknown until its end. So `remainingBytes` is a lower bound, and 0 only in the last message. */
async function send(
  channel: Channel<SnapshotResponse>,
  bytes: Uint8Array,
  laterBytes: number,
): Promise<void> {
  for (let at = 0; at < bytes.byteLength; at += blobBytes) {
    const blob = bytes.subarray(at, at + blobBytes);
    const remainingBytes = bytes.byteLength - at - blob.byteLength + laterBytes;
    if (!channel.send({ header: undefined, remainingBytes, blob, version: storageVersion })) {
      throw new KeychainError('SHUTTING_DOWN', 'the client of the backup is gone');
    }
    await channel.drained();
  }
}
