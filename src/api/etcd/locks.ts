import { status } from '@grpc/grpc-js';
import { noBytes } from '../../base/bytes.js';
import { isUnanswered } from '../../base/errors.js';
import { deadlineMsMax } from '../../base/limits.js';
import type { RangeResponse, TxnResponse } from '../../gen/keychaindb/v1/kv.js';
import {
  type CampaignRequest,
  ElectionService,
  type LeaderKey,
  type LeaderRequest,
  type LeaderResponse,
} from '../../gen/v3electionpb/election.js';
import { type LockRequest, LockService } from '../../gen/v3lockpb/lock.js';
import { leaderOf, leadersOf } from '../../model/locks/contenders.js';
import {
  enter,
  type LockPlace,
  leave,
  proclaim as proclaimAt,
  untilTurn,
} from '../../model/locks/place.js';
import type { KeysToRead, KeysToWatch, LockStore } from '../../model/locks/store.js';
import type { RequestOf, ResponseOf } from '../../model/operations/operation.js';
import { type Transaction, txnRequestOf } from '../../model/operations/transaction.js';
import type { Definition } from '../../rpc/method.js';
import { type WatchedChanges, watchedChanges } from '../../rpc/retry/watched-changes.js';
import type { Watching } from '../../rpc/retry/watches.js';
import type { Acceptor } from '../../rpc/streams/channel.js';
import { type EtcdCall, type Translation, translation } from './call.js';
import { EtcdError, failResumable, reasonOf, toEtcdError } from './errors.js';
import { checkKey, etcdLease, keyValueOf, ownLease, plainPage } from './keys.js';
import { grantLease } from './lease.js';

/** Seconds that a lock lasts if its client names no lease. */
const ttlSecondsDefault = 60;

const lockLost = new EtcdError(status.UNKNOWN, 'mutex: session is expired');
const notLeader = new EtcdError(status.UNKNOWN, 'election: not leader');
const noLeader = new EtcdError(status.UNKNOWN, 'election: no leader');
const noPlace = new EtcdError(status.UNKNOWN, '"leader" field must be provided');

/** The calls of the services Lock and Election with one answer. Some of them wait until the client has its turn. */
export function lockTranslations(watches: Watching): readonly Translation[] {
  const served = <Request, Response extends object>(
    definition: Definition<Request, Response>,
    run: (call: EtcdCall, request: Request, store: CallStore) => Promise<NoInfer<Response>>,
  ): Translation =>
    translation(definition, (call, request) =>
      run(call, request, new CallStore(call, watches)).catch(withoutCode),
    );
  return [
    served(LockService.lock, async (call, request, store) => {
      const { place, revision } = await withLease(call, request.lease, (lease) =>
        takeTurn(call, store, { ...request, lease }, lockLost),
      );
      return { header: call.header(revision), key: place.key };
    }),
    served(LockService.unlock, async (call, { key }) => {
      checkKey(key);
      const { revision } = await call.run('delete', { key, request: undefined });
      return { header: call.header(revision) };
    }),
    served(ElectionService.campaign, async (call, request, store) => {
      const { place, enteredAt } = await withLease(call, request.lease, (lease) =>
        takeTurn(call, store, { ...request, lease }, notLeader),
      );
      const { name } = request;
      const { key, revision: rev, lease } = place;
      return {
        header: call.header(enteredAt),
        leader: { name, key, rev, lease: etcdLease(lease) },
      };
    }),
    served(ElectionService.proclaim, async (call, { leader, value }, store) => {
      const place = placeOf(leader);
      await withLease(call, place.lease, async (lease) => {
        if (!(await proclaimAt(store, { ...place, lease }, value))) throw notLeader;
      });
      return { header: call.header(store.newest) };
    }),
    served(ElectionService.leader, async (call, { name }, store) => {
      const leader = await leaderOf(store, name);
      if (leader === undefined) throw noLeader;
      return { header: call.header(store.newest), kv: keyValueOf(leader.key, leader) };
    }),
    // A client that has no place in the election gets no error.
    served(ElectionService.resign, async (call, { leader }, store) => {
      await leave(store, placeOf(leader));
      return { header: call.header(store.newest) };
    }),
  ];
}

/**
 * etcd's servers are clients of their own here, and so its errors have a text only. UNAVAILABLE stays: it sends clients to another
 * server.
 */
function withoutCode(thrown: unknown): never {
  const error = toEtcdError(thrown);
  throw error.code === status.UNAVAILABLE ? error : new EtcdError(status.UNKNOWN, error.message);
}

function placeOf(leader: LeaderKey | undefined): LockPlace {
  if (leader === undefined) throw noPlace;
  const { name, key, rev: revision, lease } = leader;
  checkKey(key);
  return { name, key, revision, lease };
}

/** Serves streams that show the leaders of an election. */
export function acceptObservers(
  begin: (token: string | undefined) => EtcdCall,
  watches: Watching,
): Acceptor<LeaderResponse, LeaderRequest> {
  return (channel) => {
    const ending = new AbortController();
    const show = async ({ name }: LeaderRequest): Promise<void> => {
      const call = begin(channel.token);
      const store = new CallStore(call, watches);
      for await (const leader of leadersOf(store, name, ending.signal)) {
        channel.send({ header: call.header(store.newest), kv: keyValueOf(leader.key, leader) });
        await channel.drained();
      }
    };
    return {
      message: (request) => void show(request).catch((thrown) => failResumable(channel, thrown)),
      finished: () => undefined,
      closed: () => ending.abort(),
    };
  };
}

interface Turn {
  readonly place: LockPlace;
  /** The newest revision when the place was taken, and now. */
  readonly enteredAt: number;
  readonly revision: number;
}

/**
 * Takes the last place in a queue, and waits until it is the first one. A client that goes away meanwhile leaves its place. Without a
 * value, a place that exists keeps its own.
 * @param lost the answer if the place is lost, because its lease has ended
 */
async function takeTurn(
  call: EtcdCall,
  store: CallStore,
  { name, lease, value }: LockRequest & Partial<CampaignRequest>,
  lost: Error,
): Promise<Turn> {
  const ending = new AbortController();
  const forget = call.whenGone(() => ending.abort(new Error('the client is gone')));
  try {
    const place = await enter(store, { name, lease, ...(value && { value }) });
    const enteredAt = store.newest;
    const patient = store.patient();
    await untilTurn(patient, place, { signal: ending.signal }).catch(async (thrown: unknown) => {
      if (reasonOf(thrown) === 'LEASE_NOT_FOUND') throw lost;
      await leave(patient, place);
      throw thrown;
    });
    return { place, enteredAt, revision: patient.newest };
  } finally {
    forget();
  }
}

/** Runs work with the lease that a client names, or with a new one, which a refusal does not leave behind. */
async function withLease<Result>(
  call: EtcdCall,
  named: string,
  work: (lease: string) => Promise<Result>,
): Promise<Result> {
  const lease = ownLease(named);
  if (lease !== undefined) return work(lease);
  const { ID } = await grantLease(call, { ID: named, TTL: ttlSecondsDefault });
  const id = ownLease(ID) ?? ID;
  try {
    return await work(id);
  } catch (thrown) {
    // Without an answer, the key of a leader may belong to the lease by now.
    if (!isUnanswered(thrown))
      await call
        .renewed()
        .run('revokeLease', { id, request: undefined })
        .catch(() => undefined);
    throw thrown;
  }
}

/** The data as locks need it. A client may wait for a lock much longer than one call may take, so each operation is a call of its own. */
class CallStore implements LockStore {
  readonly #call: EtcdCall;
  readonly #watches: Watching;
  readonly #leftMs: number | undefined;
  /** The newest revision that it has heard of. */
  newest = 0;

  /** @param leftMs milliseconds that each operation may take; undefined: those of a call without a deadline */
  constructor(call: EtcdCall, watches: Watching, leftMs?: number) {
    this.#call = call;
    this.#watches = watches;
    this.#leftMs = leftMs;
  }

  /** The same data, with more time for each operation: a late answer of the cluster must not cost a waiting client its place. */
  patient(): CallStore {
    return new CallStore(this.#call, this.#watches, deadlineMsMax);
  }

  txn(transaction: Transaction): Promise<TxnResponse> {
    return this.#run('txn', txnRequestOf(transaction));
  }

  range(keys: KeysToRead): Promise<RangeResponse> {
    return this.#run('range', { ...plainPage, ...keys });
  }

  async *watch({ key, prefix = noBytes, ...options }: KeysToWatch): AsyncGenerator<WatchedChanges> {
    const { revision, puts = true, signal } = options;
    const keys = key === undefined ? { from: noBytes, to: noBytes, prefix } : undefined;
    const filters = { noPuts: !puts, noDeletions: false };
    const { token } = this.#call;
    const start = {
      id: 0,
      token,
      key: key ?? noBytes,
      keys,
      revision,
      previous: false,
      ...filters,
    };
    for await (const told of watchedChanges(this.#watches, start, { signal })) {
      this.newest = Math.max(this.newest, told.revision);
      yield told;
    }
  }

  async #run<V extends 'txn' | 'range'>(verb: V, request: RequestOf<V>): Promise<ResponseOf<V>> {
    const answer = await this.#call.renewed(this.#leftMs).run(verb, request);
    this.newest = Math.max(this.newest, answer.revision);
    return answer;
  }
}
