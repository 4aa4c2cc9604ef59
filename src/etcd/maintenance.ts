import { createHash } from 'node:crypto';
import { status as grpcStatus } from '@grpc/grpc-js';
import { noBytes } from '../base/bytes.js';
import { type Clock, pause } from '../base/clock.js';
import {
  type AlarmMember,
  type AlarmRequest,
  AlarmRequest_AlarmAction,
  type AlarmResponse,
  AlarmType,
} from '../gen/etcdserverpb/maintenance.js';
import type { RangeRequest } from '../gen/keychaindb/v1/kv.js';
import type { ClusterVerbs } from '../retry/cluster-verbs.js';
import type { Call } from './call.js';
import { EtcdError, etcdError } from './errors.js';
import { memberIdOf } from './header.js';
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
export async function spaceOfHead({ coordinators }: AlarmOptions): Promise<{
  readonly alarms: readonly AlarmMember[];
  readonly quotaBytes: number;
}> {
  const status = await coordinators.chainStatus(askMs).catch(() => undefined);
  const [head] = status?.view?.members ?? [];
  const node = status?.nodes.find((n) => n.id === head?.id && n.incarnation === head.incarnation);
  const quotaBytes = node?.vitals?.quotaBytes ?? 0;
  if (!node?.vitals?.noSpace) return { alarms: [], quotaBytes };
  return { alarms: [{ memberID: memberIdOf(node.id), alarm: AlarmType.NOSPACE }], quotaBytes };
}

/**
 * The alarm follows the free space, so nobody can set or clear it. Scripts for etcd write right after they have disarmed it. That call
 * therefore waits a moment for the alarm to end, and names it if it did.
 */
export async function alarm(
  call: Call,
  { action }: AlarmRequest,
  options: AlarmOptions,
): Promise<AlarmResponse> {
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
export async function hashKeys(call: Call, revision: number, node: string): Promise<number> {
  const first: RangeRequest = {
    from: noBytes,
    to: noBytes,
    prefix: noBytes,
    limit: 10_000,
    descending: false,
    keysOnly: false,
    count: false,
    revision,
    page: noBytes,
    node,
    local: node !== '',
  };
  const sum = createHash('sha256');
  let isGone = false;
  const forget = call.whenGone(() => {
    isGone = true;
  });
  try {
    let page: Uint8Array = noBytes;
    do {
      // Each page has its own deadline: a large store takes as long as the client waits.
      const part = await call.renewed().run('range', { ...first, page });
      for (const { key, value, revision: modified } of part.entries) {
        sum.update(`${key.byteLength} ${value.byteLength} ${modified} `).update(key).update(value);
      }
      page = part.page;
      if (isGone) throw etcdError('timedOut');
    } while (page.byteLength > 0);
  } finally {
    forget();
  }
  return sum.digest().readUInt32BE();
}
