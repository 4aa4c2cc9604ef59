import type { Clock } from '../../../src/base/clock.js';
import { KeychainError } from '../../../src/base/errors.js';
import { type AttemptResult, isFailed, runOperation } from '../../../src/client/attempts.js';
import type { Operation, OperationResult } from '../../../src/gen/keychaindb/v1/kv.js';
import { KVService } from '../../../src/gen/keychaindb/v1/kv.js';
import type { RequestId } from '../../../src/gen/keychaindb/v1/log.js';
import { tokenOf } from '../../../src/model/auth/token.js';
import { isRead } from '../../../src/model/operations/lookup.js';
import { confirm, isFull, nextId, requestIds, take } from '../../../src/rpc/retry/request-ids.js';
import { formatTraceparent } from '../../../src/rpc/streams/trace-context.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { requestName } from '../revisions/log-entry.js';
import type { TrueClient } from './authors.js';
import type { SimCluster } from './cluster.js';
import type { Calls } from './host.js';
import type { Place } from './machine.js';
import { wallStart } from './process.js';

export type Asked = NonNullable<Operation['operation']>;
export type Answer = Exclude<NonNullable<OperationResult['result']>, { readonly $case: 'error' }>;

/** Milliseconds that an operation may take. */
const timeoutMs = 8_000;
/** Unanswered requests that a client id may have. */
const span = 8;
const lacksRoom: readonly string[] = ['DISK_FULL', 'QUOTA_EXCEEDED'];

/** A client with the real retry code. The network between the client and a proxy delays, loses and doubles its calls. */
export class SimClient {
  readonly name: string;
  readonly random: SeededRandom;
  /** Of the user; undefined: none has logged in. */
  token: string | undefined;
  readonly #cluster: SimCluster;
  readonly #clock: Clock;
  readonly #author: TrueClient;
  #ids: ReturnType<typeof requestIds>;
  #preferred = 0;
  /** Calls that leave at the same time arrive together. */
  #packet = { sentAt: Number.NaN, delayMs: 0 };
  /** The second copies of doubled calls, unless they were refused. */
  readonly #lateCopies = new Set<{ readonly request: string }>();

  constructor(name: string, cluster: SimCluster, random: SeededRandom) {
    this.name = name;
    this.random = random;
    this.#cluster = cluster;
    this.token = cluster.token;
    this.#author = { address: name, user: cluster.token && 'root' };
    const { schedule } = cluster;
    this.#clock = {
      monotonic: () => schedule.now,
      wall: () => wallStart + Math.floor(schedule.now),
      after: (milliseconds, then) => schedule.after(milliseconds, then),
      soon: (then) => schedule.after(0, then),
    };
    this.#ids = requestIds(random.bytes(16), span);
  }

  /** Rejects with the error that the client gets. */
  read(asked: Asked): Promise<Answer> {
    return runOperation<Answer>(this.#clock, {
      ...this.#plan('read', () => asked),
      renew: () => false,
    });
  }

  /** Calls `took` with every request id under which the write is asked. */
  async write(
    asked: (request: RequestId) => Asked,
    took: (request: RequestId) => void,
  ): Promise<Answer> {
    let request = this.#take();
    took(request);
    try {
      return await runOperation<Answer>(this.#clock, {
        ...this.#plan('write', () => asked(request)),
        renew: () => {
          this.#ids = requestIds(this.random.bytes(16), span);
          request = this.#take();
          took(request);
          return true;
        },
      });
    } finally {
      if (request.clientId === this.#ids.clientId) confirm(this.#ids, request.seq);
    }
  }

  /** A late copy of a write has a later deadline, so it may run after the first copy was given up. */
  hasLateCopy(request: string): boolean {
    return [...this.#lateCopies].some((copy) => copy.request === request);
  }

  #take(): RequestId {
    if (isFull(this.#ids)) this.#ids = requestIds(this.random.bytes(16), span);
    const request = nextId(this.#ids);
    take(this.#ids);
    return request;
  }

  #plan(kind: 'read' | 'write', asked: () => Asked) {
    const proxies = this.#cluster.of('proxy');
    let index = this.#preferred % proxies.length;
    const leave = (): void => {
      if (this.#preferred % proxies.length === index) this.#preferred += 1;
    };
    return {
      kind,
      timeoutMs,
      isPatient: proxies.length === 1,
      attempt: (remainingMs: number, ended: (result: AttemptResult<Answer>) => void) => {
        index = this.#preferred % proxies.length;
        void this.#attempt(proxies[index], asked(), remainingMs).then((result) => {
          if (isFailed(result)) leave();
          ended(result);
        });
        return () => false;
      },
      leave,
      settled: () => undefined,
    };
  }

  /** One call and its answer. Sometimes the request arrives twice, the second time late. */
  #attempt(
    place: Place | undefined,
    asked: Asked,
    remainingMs: number,
  ): Promise<AttemptResult<Answer>> {
    const { schedule, network } = this.#cluster;
    const { random } = this;
    if (this.#packet.sentAt !== schedule.now)
      this.#packet = { sentAt: schedule.now, delayMs: network.delay() };
    return new Promise((resolve) => {
      const later = (result: AttemptResult<Answer>): void => {
        schedule.after(network.delay(), () => resolve(result));
      };
      schedule.after(this.#packet.delayMs, () => {
        const { process, clients } = place ?? {};
        if (process === undefined || clients === undefined || process.isDead) {
          later({ type: 'unsent' });
          return;
        }
        if (random.chance(0.02)) {
          later({ type: 'lost' });
          return;
        }
        // A refusal for lack of space leaves no outcome, so it speaks for one copy only: the other one may still run.
        const answer = (result: AttemptResult<Answer>): void => {
          const isFull = result.type === 'refused' && lacksRoom.includes(result.error.reason);
          later(isFull && isDoubled ? { type: 'lost' } : result);
        };
        const isDoubled = random.chance(0.03);
        const call = (ended: typeof answer): void =>
          process.run(() => this.#call(place, clients, asked, remainingMs, ended));
        call(answer);
        if (isDoubled) {
          const copy = { request: requestOf(asked) };
          this.#lateCopies.add(copy);
          schedule.after(random.between(0, 300), () =>
            call((result) => {
              if (result.type === 'refused') this.#lateCopies.delete(copy);
              answer(result);
            }),
          );
        }
        schedule.after(remainingMs, () => resolve({ type: 'timedOut' }));
      });
    });
  }

  #call(
    place: Place | undefined,
    clients: Calls,
    asked: Asked,
    remainingMs: number,
    later: (result: AttemptResult<Answer>) => void,
  ): void {
    const { process } = place ?? {};
    const isLost = this.random.chance(0.02);
    const isRepeated = this.#cluster.ghost.requests.has(requestOf(asked));
    const path =
      asked.$case === 'readTxn' || asked.$case === 'getRevision' ? '' : KVService[asked.$case].path;
    const trace = this.#cluster.spans.context();
    const headers = {
      ...(trace.byteLength > 0 && { traceparent: formatTraceparent(trace) }),
      ...(this.token !== undefined && { authorization: `Bearer ${this.token}` }),
    };
    const request = isRead(asked) ? undefined : asked.value.request;
    if (request !== undefined) this.#cluster.authors.sends(this.#author, request);
    void clients
      .run(path, asked.value, { timeoutMs: remainingMs, headers }, this.name)
      .then(
        (value): AttemptResult<Answer> => {
          if (isRepeated) this.#cluster.coverage.count('deduplicated retry');
          return { type: 'answered', response: { $case: asked.$case, value } as Answer };
        },
        (error: unknown): AttemptResult<Answer> => ({
          type: 'refused',
          error: KeychainError.from(error),
        }),
      )
      .then((result) => later(process?.isDead === true || isLost ? { type: 'lost' } : result));
  }
}

/** The name of a write's request; '' if there is none. */
function requestOf(asked: Asked): string {
  return isRead(asked) || asked.value.request === undefined ? '' : requestName(asked.value.request);
}

/** Makes the cluster need users, and gives all later clients the token of root. */
export async function enableUsers(cluster: SimCluster, random: SeededRandom): Promise<void> {
  const tokenKey = new Uint8Array(32).fill(7);
  const client = new SimClient('operator', cluster, random);
  // The first user that is added has the number 2.
  client.token = tokenOf({ tokenKey }, { name: 'root', since: 2 }, wallStart + 100_000_000);
  for (const change of [
    { $case: 'addUser', value: { name: 'root', password: undefined } },
    { $case: 'grantRole', value: { user: 'root', role: 'root' } },
    { $case: 'enable', value: { tokenKey } },
  ] as const) {
    await client.write(
      (request) => ({ $case: 'changeAuth', value: { change: { change }, request } }),
      () => undefined,
    );
  }
  cluster.token = client.token;
}
