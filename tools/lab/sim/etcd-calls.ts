import { stalledWaitMs } from '../../../src/api/etcd/revision.js';
import { noBytes, toMapKey } from '../../../src/base/bytes.js';
import type { ResponseHeader } from '../../../src/gen/etcdserverpb/header.js';
import {
  KVService,
  type PutRequest,
  type RangeRequest,
  Compare_CompareResult as Result,
  Compare_CompareTarget as Target,
} from '../../../src/gen/etcdserverpb/kv.js';
import { LeaseService } from '../../../src/gen/etcdserverpb/lease.js';
import type { KeyValue } from '../../../src/gen/mvccpb/kv.js';
import { LockService } from '../../../src/gen/v3lockpb/lock.js';
import type { Transaction } from '../../../src/model/operations/transaction.js';
import { type Definition, StatusError } from '../../../src/rpc/method.js';
import { type Network, TransportError } from '../../../src/rpc/network.js';
import { check } from '../base/check.js';
import type { SeededRandom } from '../base/seeded-random.js';
import {
  type FoundObject,
  type ListedObject,
  noResult,
  type WriteAnswer,
} from '../revisions/operation.js';
import type { SimCluster } from './cluster.js';
import { networkOf } from './host.js';
import { clientAddressOf } from './machine.js';
import { SimProcess } from './process.js';
import type { Recorder } from './recorder.js';

/** Milliseconds that a call may take. */
const timeoutMs = 4_000;
const lockName = 'lock';
/** Errors after which a write may have been applied. */
const unknownOutcome = /request timed out|corrupt cluster|has been compacted/;
const aboutUser = /user name is empty|permission denied|invalid auth token/;

/**
 * A client of etcd's API, on the simulated network. Its requests have no ids, so it never repeats a write: the recorder finds in the log
 * whether a write without an answer was applied.
 */
export class EtcdCaller {
  readonly #name: string;
  readonly #cluster: SimCluster;
  readonly #recorder: Recorder;
  readonly #random: SeededRandom;
  readonly #network: Network;
  /** The highest revision that each process has named to this client. */
  readonly #named = new WeakMap<SimProcess, number>();

  constructor(name: string, cluster: SimCluster, recorder: Recorder, random: SeededRandom) {
    this.#name = name;
    this.#cluster = cluster;
    this.#recorder = recorder;
    this.#random = random;
    const process = new SimProcess(name, cluster.schedule, random.fork(), 0);
    this.#network = networkOf(process, cluster.network);
  }

  /** One random call. @param value no other write has it */
  next(key: string, prefix: string, value: string): Promise<unknown> {
    const { authors, token } = this.#cluster;
    authors.sendsWithoutId({ address: this.#name, user: token && 'root' }, value);
    const choice = this.#random.float();
    if (choice < 0.35) return this.#get(key, this.#random.chance(0.3));
    if (choice < 0.5) return this.#list(prefix, this.#random.chance(0.3));
    if (choice < 0.75) return this.#put(key, value);
    if (choice < 0.82) return this.#delete(key);
    return choice < 0.96 ? this.#swap(key, value) : this.#lock();
  }

  async #get(key: string, serializable: boolean): Promise<void> {
    const { schedule, coverage } = this.#cluster;
    const start = schedule.now;
    const request = rangeOf({ key: Buffer.from(key), serializable });
    const answer = await this.#read(KVService.range, request);
    if (answer === undefined) return;
    const revision = answer.header?.revision ?? 0;
    const [found] = answer.kvs.map(objectOf);
    this.#recorder.add({
      verb: 'get',
      client: this.#name,
      key,
      revision,
      start,
      end: schedule.now,
      found,
    });
    coverage.count('read through etcd');
  }

  async #list(prefix: string, serializable: boolean): Promise<void> {
    const { schedule } = this.#cluster;
    const start = schedule.now;
    const [from, to] = [prefix, `${prefix}~`];
    const limit = this.#random.int(4);
    const answer = await this.#read(
      KVService.range,
      rangeOf({ key: Buffer.from(from), rangeEnd: Buffer.from(to), limit, serializable }),
    );
    if (answer === undefined) return;
    const { header, kvs, more, count } = answer;
    check(more === count > kvs.length, 'answers', 'a list says whether there are more keys', {
      more,
      count,
    });
    const page = { revision: header?.revision ?? 0, entries: kvs.map(listedOf), isLast: !more };
    this.#recorder.add({
      verb: 'range',
      client: this.#name,
      from,
      to,
      descending: false,
      ...(serializable && { revision: page.revision }),
      start,
      end: schedule.now,
      answer: page,
    });
  }

  #put(key: string, value: string): Promise<void> {
    return this.#write({ success: [{ put: key, value }] }, async () => {
      const { header } = await this.#call(KVService.put, putOf(key, value));
      return { revision: header?.revision ?? 0 };
    });
  }

  #delete(key: string): Promise<void> {
    return this.#write({ success: [{ delete: key }] }, async () => {
      const request = { key: Buffer.from(key), rangeEnd: noBytes, prevKv: false };
      const { header, deleted } = await this.#call(KVService.deleteRange, request);
      return { revision: header?.revision ?? 0, results: [{ ...noResult, existed: deleted > 0 }] };
    });
  }

  /** As Kubernetes writes: if the key has the revision that a client saw last, put it; else read it. */
  #swap(key: string, value: string): Promise<void> {
    const revision = this.#cluster.answers.floorOf(key);
    const transaction = {
      compare: [{ key, revision }],
      success: [{ put: key, value }],
      failure: [{ get: key }],
    };
    return this.#write(transaction, async () => {
      const targetUnion = { $case: 'modRevision', value: revision } as const;
      const { header, succeeded, responses } = await this.#call(KVService.txn, {
        compare: [
          {
            key: Buffer.from(key),
            rangeEnd: noBytes,
            result: Result.EQUAL,
            target: Target.MOD,
            targetUnion,
          },
        ],
        success: [{ request: { $case: 'requestPut', value: putOf(key, value) } }],
        failure: [
          { request: { $case: 'requestRange', value: rangeOf({ key: Buffer.from(key) }) } },
        ],
      });
      const { response } = responses[0] ?? {};
      const answer = { revision: header?.revision ?? 0, succeeded };
      if (response?.$case !== 'responseRange') return answer;
      return { ...answer, results: [{ ...noResult, object: response.value.kvs.map(objectOf)[0] }] };
    });
  }

  /** Takes the one lock with a short lease, and gives it back after a moment. */
  async #lock(): Promise<void> {
    const { schedule, coverage } = this.#cluster;
    const lease = (await this.#read(LeaseService.leaseGrant, { ID: '0', TTL: 2 }))?.ID;
    if (lease === undefined) return;
    const key = `${lockName}/${BigInt(lease).toString(16)}`;
    // The log says whether the server has made and removed the place.
    for (const step of [{ put: key, value: '' }, { delete: key }]) {
      this.#recorder.add({
        verb: 'write',
        client: this.#name,
        start: schedule.now,
        transaction: { success: [step] },
      });
    }
    const held = await this.#read(LockService.lock, { name: Buffer.from(lockName), lease });
    if (held === undefined) return;
    const { committed, ghost } = this.#cluster;
    const changes = committed
      .between(0, ghost.revision)
      .filter((change) => change.key.startsWith(`${lockName}/`));
    const entered = changes.findIndex((change) => change.key === key);
    const hasLeft = (other: string): boolean =>
      changes.some((each) => each.key === other && each.object === undefined);
    const older = changes
      .slice(0, entered)
      .map((change) => change.key)
      .filter((other) => !hasLeft(other));
    check(entered >= 0 && older.length === 0, 'locks', 'a lock has one holder', { key, older });
    coverage.count('lock held');
    await new Promise<void>((resolve) => schedule.after(this.#random.between(0, 300), resolve));
    await this.#read(LockService.unlock, { key: held.key });
  }

  async #write(transaction: Transaction, send: () => Promise<WriteAnswer>): Promise<void> {
    const { schedule, coverage } = this.#cluster;
    const operation = {
      verb: 'write',
      client: this.#name,
      start: schedule.now,
      transaction,
    } as const;
    try {
      const answer = await send();
      this.#recorder.add({ ...operation, end: schedule.now, answer });
      this.#recorder.learn(answer, transaction);
      coverage.count('written through etcd');
    } catch (error) {
      if (!(error instanceof StatusError || error instanceof TransportError)) throw error;
      // A refused write is not recorded, so the log must not have it.
      const isUnknown =
        error instanceof TransportError ? error.wasSent : unknownOutcome.test(error.message);
      if (isUnknown) this.#recorder.add(operation);
    }
  }

  /** Undefined if the call fails. */
  #read<Request extends object, Response extends Headed>(
    method: Definition<Request, Response>,
    request: Request,
  ): Promise<Response | undefined> {
    return this.#call(method, request).catch((error: unknown) => {
      if (error instanceof StatusError || error instanceof TransportError) return undefined;
      throw error;
    });
  }

  /** Compares the revision in the header of every answer with those before it. */
  async #call<Request extends object, Response extends Headed>(
    method: Definition<Request, Response>,
    request: Request,
  ): Promise<Response> {
    const { token, answers, schedule } = this.#cluster;
    const place = this.#random.pick(this.#cluster.of('proxy'));
    const { id, process } = place;
    const headers = token === undefined ? {} : { token };
    const [start, newest, named] = [
      schedule.now,
      answers.newest,
      process && this.#named.get(process),
    ];
    const response = await this.#network
      .call(clientAddressOf(id), method, request, { timeoutMs, headers })
      .catch((error: Error) => {
        const { message } = error;
        check(!aboutUser.test(message), 'users', 'root may do everything', { message });
        throw error;
      });
    const revision = response.header?.revision ?? 0;
    if (!('serializable' in request && request.serializable)) answers.checkNewest(revision, newest);
    if (process === undefined || process !== place.process) return response;
    // After a longer wait for the chain, a serializable read takes any state.
    const isInOrder = revision >= (named ?? 0) || schedule.now - start > 0.9 * stalledWaitMs;
    check(isInOrder || !answers.isTimely, 'freshness', 'the revisions of a server do not go back', {
      ...{ id, revision, named, start },
    });
    this.#named.set(process, Math.max(revision, named ?? 0));
    return response;
  }
}

interface Headed {
  readonly header?: ResponseHeader | undefined;
}

function rangeOf(fields: Partial<RangeRequest>): RangeRequest {
  return { ...KVService.range.requestDeserialize(Buffer.alloc(0)), ...fields };
}

function putOf(key: string, value: string): PutRequest {
  return {
    ...KVService.put.requestDeserialize(Buffer.alloc(0)),
    key: Buffer.from(key),
    value: Buffer.from(value),
  };
}

function objectOf({ value, modRevision, createRevision, version }: KeyValue): FoundObject {
  return { value: toMapKey(value), revision: modRevision, createRevision, version };
}

function listedOf(kv: KeyValue): ListedObject {
  return { key: toMapKey(kv.key), ...objectOf(kv) };
}
