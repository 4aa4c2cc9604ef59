import { type ClientDuplexStream, type ServiceError, status } from '@grpc/grpc-js';
import { etcdLease, ownLease } from '../../api/etcd/keys.js';
import { noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { keyAfter } from '../../base/key-order.js';
import { AuthService } from '../../gen/etcdserverpb/auth.js';
import { KVService, RangeRequest, type RangeResponse } from '../../gen/etcdserverpb/kv.js';
import { LeaseService } from '../../gen/etcdserverpb/lease.js';
import {
  type WatchRequest,
  type WatchResponse,
  WatchService,
} from '../../gen/etcdserverpb/watch.js';
import { type Event, Event_EventType as EventType, type KeyValue } from '../../gen/mvccpb/kv.js';
import { type EtcdAddress, EtcdConnection, failureOf } from './etcd-connection.js';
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
const pageKeysMax = 10_000;
/** Bytes of a page, about. */
const pageBytes = 1 << 20;
/** Answers of a watch that wait: then etcd sends no more. */
const answersMax = 64;

/** Reads a running etcd. */
export class EtcdSource implements Source {
  protected readonly connection: EtcdConnection;
  /** For this etcd reads each changed key again, which can take minutes after a large deletion. */
  protected readonly showsFormerLeases: boolean = true;
  readonly #user: EtcdAddress['user'];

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

  async *entries(revision: number, only: Partial<RangeRequest> = {}): AsyncIterable<KeyValue> {
    let { key = firstKey } = only;
    let limit = 16;
    for (;;) {
      const { kvs, more } = await this.#range({ rangeEnd: noEnd, ...only, key, limit, revision });
      yield* kvs;
      const last = kvs.at(-1);
      if (!more || last === undefined) return;
      key = keyAfter(last.key);
      const bytes = kvs.reduce((sum, kv) => sum + kv.key.byteLength + kv.value.byteLength, 0);
      const fitting = Math.floor((limit * pageBytes) / Math.max(1, bytes));
      limit = Math.max(1, Math.min(fitting, 4 * limit, pageKeysMax));
    }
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
    const answers = new Answers(stream, this.connection.address);
    const stop = (): void => stream.cancel();
    signal.addEventListener('abort', stop);
    try {
      // In older releases of etcd, a watch from the compacted revision itself silently lacks its deletions.
      stream.write(watchFrom(Math.max(1, from - 1), this.showsFormerLeases));
      while (!signal.aborted) {
        const arrived = await answers.take();
        if (arrived === undefined) return;
        const changes = arrived
          .flatMap(({ events }) => events.map(changeOf))
          .filter(({ revision }) => revision >= from);
        if (changes.length > 0) yield changes;
      }
    } finally {
      signal.removeEventListener('abort', stop);
      stream.cancel();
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

/** The answers of a watch that were not taken yet. */
class Answers {
  readonly #stream: ClientDuplexStream<WatchRequest, WatchResponse>;
  #waiting: WatchResponse[] = [];
  #failure: KeychainError | undefined;
  #isOver = false;
  #arrived: () => void = () => undefined;

  constructor(stream: ClientDuplexStream<WatchRequest, WatchResponse>, address: string) {
    this.#stream = stream;
    stream.on('data', (answer: WatchResponse) => {
      this.#waiting.push(answer);
      if (this.#waiting.length >= answersMax) stream.pause();
      if (answer.canceled) this.#end(refusalOf(answer, address));
      this.#arrived();
    });
    stream.on('error', (error: ServiceError) => {
      this.#end(error.code === status.CANCELLED ? undefined : failureOf(error, address));
    });
    stream.on('end', () => {
      this.#end(new KeychainError('NOT_SERVING', `etcd at ${address} has ended the watch`));
    });
  }

  /** Undefined: the watch was cancelled here. Rejects if etcd has ended it. */
  async take(): Promise<readonly WatchResponse[] | undefined> {
    while (this.#waiting.length === 0 && !this.#isOver) {
      await new Promise<void>((resolve) => {
        this.#arrived = resolve;
      });
    }
    const taken = this.#waiting;
    this.#waiting = [];
    this.#stream.resume();
    if (taken.length > 0) return taken;
    if (this.#failure !== undefined) throw this.#failure;
    return undefined;
  }

  #end(failure: KeychainError | undefined): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#failure = failure;
    this.#arrived();
  }
}

function refusalOf({ compactRevision, cancelReason }: WatchResponse, address: string) {
  // etcd 3.4 names no revision if the watch began below 0.
  return compactRevision > 0
    ? new KeychainError('COMPACTED', `etcd at ${address} has compacted revision ${compactRevision}`)
    : failureOf({ details: `the watch was cancelled: ${cancelReason}` }, address);
}
