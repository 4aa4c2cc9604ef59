import type { ServiceError } from '@grpc/grpc-js';
import { etcdLease, ownLease } from '../../api/etcd/keys.js';
import { noBytes, toMapKey } from '../../base/bytes.js';
import { type Clock, every } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { ResponseHeader } from '../../gen/etcdserverpb/header.js';
import { KVService, RangeRequest } from '../../gen/etcdserverpb/kv.js';
import { LeaseService } from '../../gen/etcdserverpb/lease.js';
import {
  AlarmRequest_AlarmAction as Action,
  AlarmType,
  MaintenanceService,
} from '../../gen/etcdserverpb/maintenance.js';
import type { Keys } from '../../gen/keychaindb/v1/kv.js';
import type { KeyValue } from '../../gen/mvccpb/kv.js';
import { type EtcdAddress, failureOf } from '../import/etcd-connection.js';
import { EtcdSource } from '../import/etcd-source.js';
import { saltsIn } from './etcd-passwords.js';
import {
  appliedBy,
  creationOf,
  etcdOperationsMax,
  idleWrite,
  seriesOf,
  transactionOf,
} from './etcd-txn.js';
import { type EtcdStore, ignoring, isFenceRefusal, type Replay } from './stores.js';

/** The process that has granted this lease may replay. A lock with a key would make a revision. */
const lockLease = String(0x4b43_4442_4c4f_434bn);
const lockSeconds = 5;
/** etcd does not answer the keepalive of a lease that has run out behind a fence. */
const keepAliveMs = 2_000;
/** A member that takes longer for a write is left out of the proof of the fence: clients may be waiting for a switch. */
const fenceProbeMs = 1_000;

/** etcd's side of a move. */
export class RemoteEtcd extends EtcdSource implements EtcdStore {
  readonly name = 'etcd';
  protected override readonly showsFormerLeases = false;
  readonly #clock: Clock;
  /** Monotonic milliseconds. */
  #lockedUntil = 0;

  constructor(options: EtcdAddress) {
    super(options);
    this.#clock = options.clock;
  }

  keysIn({ from, to }: Keys, revision: number): AsyncIterable<KeyValue> {
    return this.entries(revision, { from, to }, true);
  }

  async passwordSalts(): ReturnType<EtcdStore['passwordSalts']> {
    // A snapshot is that of one member. After a linearizable read, this member has every acknowledged change.
    await this.newestRevision();
    const stream = await this.connection.open(MaintenanceService.snapshot);
    stream.end({});
    return saltsIn(stream);
  }

  override async leases(): Promise<ReadonlySet<string>> {
    // The list is that of one member. After a linearizable read, this member has every acknowledged grant.
    await this.newestRevision();
    return new Set([...(await super.leases())].filter((id) => id !== lockLease));
  }

  async replay(revisions: readonly Replay[]): Promise<void> {
    for (let left = revisions; left.length > 0;) {
      if (this.#clock.monotonic() >= this.#lockedUntil)
        throw new KeychainError('NOT_SERVING', "the follower's lock in etcd has expired");
      const series = seriesOf(left);
      const [first] = series as [Replay];
      const ID = await this.#revokedLease(first);
      if (ID === undefined) await this.#apply(series);
      else checkRevision(await this.connection.callOnce(LeaseService.leaseRevoke, { ID }), first);
      left = left.slice(ID === undefined ? series.length : 1);
    }
  }

  /** Sends all requests at once, so that they share a sync. */
  async #apply(series: readonly Replay[]): Promise<void> {
    const answers = await this.connection.burst(
      KVService.txn,
      transactionOf(series),
      series.length,
    );
    const last = series.at(-1)?.revision ?? 0;
    for (const answer of answers) {
      const applied = appliedBy(answer, series);
      if (applied !== undefined) checkRevision(answer, applied);
      else if ((answer.header?.revision ?? 0) >= last)
        throw new KeychainError('CONDITION_FAILED', `etcd has revision ${last} already`);
      else throw differs(`etcd is not in the state before revision ${last}`);
    }
  }

  /** The lease whose revocation deletes exactly these keys, if they are many: their names may not fit into a request (M5). */
  async #revokedLease({ revision, puts, ranges, deletions }: Replay): Promise<string | undefined> {
    if (puts.length > 0 || deletions.length < etcdOperationsMax) return undefined;
    const first = { ...RangeRequest.decode(noBytes), key: deletions[0]?.key ?? noBytes };
    const { kvs, header } = await this.connection.call(KVService.range, first);
    const ID = kvs[0]?.lease ?? '0';
    if (ID === '0' || header?.revision !== revision - 1) return undefined;
    const deleted = new Set(deletions.map(({ key }) => toMapKey(key)));
    for (const range of ranges)
      for await (const { key } of this.keysIn(range, revision - 1)) deleted.add(toMapKey(key));
    const { keys } = await this.connection.call(LeaseService.leaseTimeToLive, { ID, keys: true });
    return keys.length === deleted.size && keys.every((key) => deleted.has(toMapKey(key)))
      ? ID
      : undefined;
  }

  async create(entries: readonly KeyValue[]): Promise<void> {
    await this.connection.call(KVService.txn, creationOf(entries));
  }

  async refusesWrites(): Promise<boolean> {
    const refuses = await this.connection.call(KVService.txn, idleWrite).then(
      () => false,
      (error: KeychainError) => isFenceRefusal(error) || Promise.reject(error),
    );
    if (!refuses) return false;
    // In etcd 3.4 and 3.5, a member that has restarted obeys an alarm that the others have forgotten.
    const answers = await this.connection.callEach(KVService.txn, idleWrite, fenceProbeMs);
    return answers.every((answer) => answer instanceof KeychainError);
  }

  async isLocked(): Promise<boolean> {
    return (await this.lease(lockLease)) !== undefined;
  }

  async grant(id: string, TTL: number): Promise<void> {
    await this.connection
      .call(LeaseService.leaseGrant, { ID: etcdLease(id), TTL })
      .catch(ignoring('LEASE_EXISTS'));
  }

  async revokeIfEmpty(id: string): Promise<void> {
    const ID = etcdLease(id);
    const { keys } = await this.connection.call(LeaseService.leaseTimeToLive, { ID, keys: true });
    if (keys.length === 0)
      await this.connection
        .callOnce(LeaseService.leaseRevoke, { ID })
        .catch(ignoring('LEASE_NOT_FOUND'));
  }

  async keepAlive(ids: readonly string[]): Promise<ReadonlyMap<string, number>> {
    const ttls = new Map<string, number>();
    if (ids.length === 0) return ttls;
    const deadline = this.#clock.wall() + keepAliveMs + 10 * ids.length;
    const stream = await this.connection.open(LeaseService.leaseKeepAlive, { deadline });
    for (const id of ids) stream.write({ ID: etcdLease(id) });
    stream.end();
    try {
      for await (const { ID, TTL } of stream) if (TTL > 0) ttls.set(ownLease(ID) ?? '0', TTL);
    } catch (thrown) {
      throw failureOf(thrown as ServiceError, this.connection.address);
    }
    return ttls;
  }

  async compact(revision: number): Promise<void> {
    await this.connection
      .call(KVService.compact, { revision, physical: false })
      .catch(ignoring('COMPACTED'));
  }

  async alarms(): Promise<readonly string[]> {
    const request = { action: Action.GET, memberID: '0', alarm: AlarmType.CORRUPT };
    const { alarms } = await this.connection.call(MaintenanceService.alarm, request);
    return alarms.map(({ memberID }) => memberID);
  }

  async setAlarm(memberID: string, isRaised: boolean): Promise<void> {
    const action = isRaised ? Action.ACTIVATE : Action.DEACTIVATE;
    await this.connection.call(MaintenanceService.alarm, {
      action,
      memberID,
      alarm: AlarmType.CORRUPT,
    });
  }

  async lock(): Promise<() => Promise<void>> {
    const clock = this.#clock;
    const until = (): number => clock.monotonic() + lockSeconds * 1_000;
    const first = until();
    const granted = await this.connection
      .call(LeaseService.leaseGrant, { ID: lockLease, TTL: lockSeconds })
      .catch(ignoring('LEASE_EXISTS'));
    if (granted === undefined)
      throw new KeychainError(
        'NOT_SERVING',
        `another \`move follow\` writes to etcd, or did in the last ${lockSeconds} s`,
      );
    this.#lockedUntil = first;
    const holds = (): boolean => clock.monotonic() < this.#lockedUntil;
    const cancel = every(clock, 1_000, async () => {
      const next = until();
      // After an expiry the lease may be that of another follower.
      const renewed = await this.keepAlive(holds() ? [lockLease] : []).catch(() => undefined);
      if (renewed?.has(lockLease) && holds()) this.#lockedUntil = next;
    });
    return async () => {
      cancel();
      const wasHeld = holds();
      this.#lockedUntil = 0;
      // If this fails, the lease expires.
      if (wasHeld)
        await this.connection
          .callOnce(LeaseService.leaseRevoke, { ID: lockLease })
          .catch(() => undefined);
    };
  }
}

function checkRevision(
  { header }: { readonly header: ResponseHeader | undefined },
  { revision }: Replay,
): void {
  if (header?.revision !== revision)
    throw differs(`revision ${revision} has become ${header?.revision} in etcd`);
}

function differs(what: string): KeychainError {
  return new KeychainError(
    'COPIES_DIFFER',
    `${what}: a client has written to etcd, or a lease has expired there`,
  );
}
