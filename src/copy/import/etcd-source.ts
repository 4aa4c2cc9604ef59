import { type ClientDuplexStream, type ServiceError, status } from '@grpc/grpc-js';
import { etcdLease, ownLease } from '../../api/etcd/keys.js';
import { noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { readAhead } from '../../base/sequences.js';
import { onAbort } from '../../base/signals.js';
import { AuthService } from '../../gen/etcdserverpb/auth.js';
import { KVService, RangeRequest, type RangeResponse } from '../../gen/etcdserverpb/kv.js';
import { LeaseService } from '../../gen/etcdserverpb/lease.js';
import {
  type WatchRequest,
  type WatchResponse,
  WatchService,
} from '../../gen/etcdserverpb/watch.js';
import { type Event, Event_EventType as EventType, type KeyValue } from '../../gen/mvccpb/kv.js';
import type { KeyRange } from '../../model/operations/key-range.js';
import { type EtcdAddress, EtcdConnection, failureOf } from './etcd-connection.js';
import { Pages } from './pages.js';
import {
  type Accounts,
  type Change,
  type LeaseTimes,
  roleOf,
  type Source,
  storedOf,
} from './source.js';

const firstKey = Uint8Array.of(0);
/** Through the last key. */
const noEnd = Uint8Array.of(0);
/** While so much of a watch waits, etcd sends no more. An event takes some memory besides its key and values. */
const unreadBytesMax = 16 << 20;
const eventBytes = 256;

/** Reads a running etcd. */
export class EtcdSource implements Source {
  protected readonly connection: EtcdConnection;
  /** For this etcd reads each changed key again, which can take minutes after a large deletion. */
  protected readonly showsFormerLeases: boolean = true;
  readonly #user: EtcdAddress['user'];
  #compacted = 1;

  constructor(options: EtcdAddress) {
    this.connection = new EtcdConnection(options);
    this.#user = options.user;
  }

  async newestRevision(): Promise<number> {
    const { header } = await this.#range({ key: firstKey, countOnly: true });
    return header?.revision ?? 0;
  }

  async keyCount(revision: number): Promise<number> {
    const asked = { key: firstKey, rangeEnd: noEnd, countOnly: true, revision };
    return (await this.#range(asked)).count;
  }

  async *entries(
    revision: number,
    { from = firstKey, to }: Partial<KeyRange> = {},
    keysOnly = false,
  ): AsyncIterable<KeyValue> {
    const pages = new Pages({ from, to });
    for (let page = pages.next; page !== undefined; page = pages.next) {
      const { from: key, to: rangeEnd = noEnd, limit } = page;
      const answer = await this.#range({ key, rangeEnd, limit, revision, keysOnly });
      pages.read(answer);
      yield* answer.kvs;
    }
  }

  /** The first revision that can still be read, or 1. etcd does not tell it, so a binary search finds it. */
  async compactedRevision(): Promise<number> {
    const isReadable = (revision: number): Promise<boolean> =>
      this.#range({ key: firstKey, countOnly: true, revision }).then(
        () => true,
        (error: KeychainError) => (error.reason === 'COMPACTED' ? false : Promise.reject(error)),
      );
    let low = this.#compacted;
    if (await isReadable(low)) return low;
    let high = await this.newestRevision();
    while (high - low > 1) {
      const middle = Math.floor((low + high) / 2);
      if (await isReadable(middle)) high = middle;
      else low = middle;
    }
    this.#compacted = high;
    return high;
  }

  #range(request: Partial<RangeRequest>): Promise<RangeResponse> {
    const all = { ...RangeRequest.decode(noBytes), ...request };
    return this.connection.call(KVService.range, all);
  }

  async accounts(): Promise<Accounts> {
    const connection = this.connection;
    const roles: Accounts['roles'][number][] = [];
    for (const name of (await connection.call(AuthService.roleList, {})).roles) {
      const { perm } = await connection.call(AuthService.roleGet, { role: name });
      roles.push(roleOf(name, perm));
    }
    const users: Accounts['users'][number][] = [];
    for (const name of (await connection.call(AuthService.userList, {})).users) {
      const password = name === this.#user?.name ? this.#user.password : undefined;
      const user = await connection.call(AuthService.userGet, { name });
      users.push({ name, roles: user.roles, password });
    }
    const isEnabled = await connection.call(AuthService.authStatus, {}).then(
      ({ enabled }) => enabled,
      // etcd 3.4 has no such call. Its refusal of a login tells.
      () =>
        connection.call(AuthService.authenticate, { name: '', password: '' }).then(
          () => true,
          (error: KeychainError) => !error.message.includes('authentication is not enabled'),
        ),
    );
    return { isEnabled, roles, users };
  }

  async leases(): Promise<ReadonlySet<string>> {
    const { leases } = await this.connection.call(LeaseService.leaseLeases, {});
    return new Set(leases.map(({ ID }) => ownLease(ID) ?? '0'));
  }

  async lease(id: string): Promise<LeaseTimes | undefined> {
    const request = { ID: etcdLease(id), keys: false };
    const { TTL, grantedTTL } = await this.connection.call(LeaseService.leaseTimeToLive, request);
    return grantedTTL > 0 ? { ttlSeconds: grantedTTL, leftSeconds: TTL } : undefined;
  }

  async *changes(from: number, signal: AbortSignal): AsyncIterable<readonly Change[]> {
    const stream = await this.connection.open(WatchService.watch);
    const forget = onAbort(signal, () => stream.cancel());
    const ahead = readAhead(eventsIn(stream, this.connection.address), {
      bytesMax: unreadBytesMax,
      bytesOf: bytesOfEvents,
    });
    try {
      // In older releases of etcd, a watch from the compacted revision itself silently lacks its deletions.
      stream.write(watchFrom(Math.max(1, from - 1), this.showsFormerLeases));
      while (!signal.aborted && (await ahead.arrived())) {
        const changes = ahead
          .take()
          .flatMap((events) => events.map(changeOf))
          .filter(({ revision }) => revision >= from);
        if (changes.length > 0) yield changes;
      }
    } finally {
      forget();
      stream.cancel();
      void ahead.close();
    }
  }

  close(): void {
    this.connection.close();
  }
}

function watchFrom(startRevision: number, prevKv: boolean): WatchRequest {
  const value = {
    ...{ key: firstKey, rangeEnd: noEnd, startRevision, prevKv, watchId: '0' },
    ...{ progressNotify: false, filters: [], fragment: false },
  };
  return { requestUnion: { $case: 'createRequest', value } };
}

function changeOf({ type, kv, prevKv }: Event): Change {
  if (kv === undefined) throw new KeychainError('CORRUPT', 'etcd told of a change without a key');
  return {
    ...{ key: kv.key, revision: kv.modRevision },
    object: type === EventType.DELETE ? undefined : storedOf(kv),
    formerLease: prevKv && ownLease(prevKv.lease),
  };
}

/** Ends if the watch was cancelled here. Throws if etcd has ended it. */
async function* eventsIn(
  stream: ClientDuplexStream<WatchRequest, WatchResponse>,
  address: string,
): AsyncIterable<readonly Event[]> {
  let refusal = new KeychainError('NOT_SERVING', `etcd at ${address} has ended the watch`);
  // The cancellation after the loop is an error of the stream, too.
  stream.on('error', () => undefined);
  try {
    for await (const answer of stream as AsyncIterable<WatchResponse>) {
      yield answer.events;
      if (!answer.canceled) continue;
      refusal = refusalOf(answer, address);
      break;
    }
  } catch (thrown) {
    if ((thrown as ServiceError).code === status.CANCELLED) return;
    throw failureOf(thrown as ServiceError, address);
  }
  throw refusal;
}

function bytesOfEvents(events: readonly Event[]): number {
  const bytesOf = (kv?: KeyValue): number => (kv ? kv.key.length + kv.value.length : 0);
  return events.reduce(
    (sum, { kv, prevKv }) => sum + eventBytes + bytesOf(kv) + bytesOf(prevKv),
    0,
  );
}

function refusalOf({ compactRevision, cancelReason }: WatchResponse, address: string) {
  // etcd 3.4 names no revision if the watch began below 0.
  return compactRevision > 0
    ? new KeychainError('COMPACTED', `etcd at ${address} has compacted revision ${compactRevision}`)
    : failureOf({ details: `the watch was cancelled: ${cancelReason}` }, address);
}
