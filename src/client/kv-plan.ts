import type { Clock } from '../base/clock.js';
import { isReason, reasonStatus } from '../base/errors.js';
import { responseTo } from '../data/lookup.js';
import type { Asked, ResponseOf, Verb } from '../data/operation.js';
import type { GetResponse, OperationResult } from '../gen/keychaindb/v1/kv.js';
import type { OperationKind } from '../retry/retry.js';
import { fromOperationError } from '../wire/operation-error.js';
import type { Abandon, AttemptResult, OperationPlan } from './attempts.js';
import type { Score } from './balancer.js';
import { lost, SessionCall } from './operation-stream.js';
import type { ReadServers, Target } from './read-servers.js';
import type { Rotation } from './rotation.js';

type Result = OperationResult['result'];

export interface KvOperation<Response> {
  readonly kind: OperationKind;
  readonly isLong?: boolean;
  readonly timeoutMs: number;
  /** Trace context (src/wire/trace-context.ts). */
  readonly trace: Uint8Array;
  /** Approximate size of the operation in a message. */
  readonly bytes: number;
  /** The request for the next attempt; a renewed write has a new id in it. */
  asked(): Asked;
  read(result: Result): AttemptResult<Response>;
  renew(): boolean;
  settled(): void;
}

/** Runs the attempts of an operation: on the stream of the endpoint in use, or for a spread read on that of the chosen server. */
export class KvPlan<Response> implements OperationPlan<Response> {
  readonly kind: OperationKind;
  readonly isLong: boolean;
  readonly timeoutMs: number;
  readonly isPatient: boolean;
  readonly isSpread: boolean;
  readonly #servers: ReadServers | undefined;
  readonly #operation: KvOperation<Response>;
  readonly #targets: Rotation<Target>;
  readonly #clock: Clock;
  readonly #settled: () => void;
  /** Of the newest attempt. */
  #target: Target;
  #call: SessionCall | undefined;
  /** One for each attempt of a spread read. */
  readonly #scores: Score[] = [];

  /**
   * @param servers undefined: the operation is no spread read
   * @param settled called once, when the operation is over
   */
  constructor(
    operation: KvOperation<Response>,
    targets: Rotation<Target>,
    servers: ReadServers | undefined,
    clock: Clock,
    settled: () => void,
  ) {
    this.kind = operation.kind;
    this.isLong = operation.isLong === true;
    this.timeoutMs = operation.timeoutMs;
    this.isPatient = targets.all.length === 1 && servers?.hasLearned !== true;
    this.isSpread = servers !== undefined;
    this.#servers = servers;
    this.#operation = operation;
    this.#targets = targets;
    this.#clock = clock;
    this.#settled = settled;
    this.#target = targets.current;
  }

  attempt(remainingMs: number, ended: (result: AttemptResult<Response>) => void): Abandon {
    const { asked, trace, bytes, read } = this.#operation;
    const now = this.#clock.monotonic();
    // After a learned server comes a given one, which has the last word on every refusal.
    const chosen = this.#target.connection.isLearned ? undefined : this.#servers?.choose(now);
    const target = chosen ?? this.#targets.current;
    const score = this.isSpread ? target.score : undefined;
    const call = new SessionCall(asked(), trace, bytes, now + remainingMs, (end) => {
      const result = end.type === 'heard' ? read(end.result) : end;
      if (result.type === 'answered') {
        score?.answered(now, this.#clock.monotonic());
        ended(result);
        return;
      }
      score?.failed();
      if (isFailed(result)) this.#targets.leave(target);
      ended(target.connection.isLearned ? lost : result);
    });
    this.#target = target;
    this.#call = call;
    if (score !== undefined) this.#scores.push(score);
    score?.sent(now);
    target.endpoint.send(call);
    return () => target.endpoint.abandon(call);
  }

  leave(): void {
    if (this.isSpread) this.#target.score.failed();
    this.#targets.leave(this.#target);
    if (this.#call !== undefined) this.#target.endpoint.doubt(this.#call);
  }

  renew(): boolean {
    return this.#operation.renew();
  }

  settled(): void {
    for (const score of this.#scores) score.ended();
    this.#operation.settled();
    this.#settled();
  }
}

/** Is the result a reason to leave the endpoint? */
export function isFailed(result: AttemptResult<unknown>): boolean {
  if (result.type === 'refused') {
    const { reason } = result.error;
    return reason === 'TLS_FAILED' || reasonStatus(reason) === 'UNAVAILABLE';
  }
  return result.type !== 'answered' && result.type !== 'closed';
}

const absent: AttemptResult<undefined> = { type: 'answered', response: undefined };

/** The answer is undefined if the key is absent. */
export function readGet(result: Result): AttemptResult<GetResponse | undefined> {
  if (result?.$case === 'get') return { type: 'answered', response: owned(result.value) };
  if (result?.$case === 'error' && result.value.reason === 'KEY_NOT_FOUND') return absent;
  return refusedBy(result);
}

export function readAnswer<V extends Verb>(
  verb: V,
): (result: Result) => AttemptResult<ResponseOf<V>> {
  return (result) => {
    const response = responseTo(verb, result);
    return response === undefined ? refusedBy(result) : { type: 'answered', response };
  };
}

/** Copies a value that is a small piece of a large message: otherwise the value would keep the whole message in memory. */
function owned(response: GetResponse): GetResponse {
  const { value } = response;
  if (value.byteLength * 2 >= value.buffer.byteLength) return response;
  return { ...response, value: Buffer.from(value) };
}

function refusedBy(result: Result): AttemptResult<never> {
  if (result?.$case !== 'error') {
    const message = 'the proxy answered another operation than was asked';
    return { type: 'refused', error: { reason: 'INTERNAL', message, metadata: {} } };
  }
  const { reason, message, metadata } = result.value;
  const isKnown = isReason(reason);
  const error = isKnown ? { reason, message, metadata } : fromOperationError(result.value);
  return { type: 'refused', error };
}
