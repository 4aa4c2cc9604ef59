import { status } from '@grpc/grpc-js';
import { noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { messageBytesMax } from '../../base/limits.js';
import { encoded } from '../../base/message-writer.js';
import type { Random } from '../../base/random.js';
import type { OperationLimits } from '../../data/limits.js';
import { askedOf, isRead, showsValues, unaryCalls } from '../../data/lookup.js';
import type { Answer, Asked, UnaryCall } from '../../data/operation.js';
import type { OperationResult } from '../../gen/keychaindb/v1/kv.js';
import { certifiedToken } from '../../rpc/certified-user.js';
import { operationBytesMax, validateMessageSize } from '../../rpc/message-size.js';
import { failureOf, type KvHandler } from '../../rpc/operations.js';
import type { Arriving } from '../../rpc/request-memory.js';
import { type AnswerMemory, AnswerRoom, heldBytes } from '../../rpc/response-budget.js';
import { forced, parseTraceparent, traceIdOf } from '../../wire/trace-context.js';
import { errorCode } from '../http2/codes.js';
import { headerOf } from '../http2/request-head.js';
import type { Http2Stream, StreamConnection, StreamOwner } from '../http2/stream.js';
import { bearerToken } from './bearer-token.js';
import type { Rpc } from './call.js';
import { traceAskedHeader, traceIdHeader, traceparentHeader } from './grpc-trace.js';
import { frameHeadBytes } from './unary-message.js';
import { type UnaryCallee, UnaryRequest } from './unary-request.js';

const calls: ReadonlyMap<string | undefined, UnaryCall> = new Map(
  unaryCalls.map((call) => [call.path, call]),
);

/** Key under which a connection keeps the count of its large answers. */
const answers = Symbol('answers');

interface Connection extends StreamConnection {
  [answers]?: AnswerRoom;
}

function roomOf({ connection }: Http2Stream, memory: AnswerMemory): AnswerRoom {
  const served: Connection = connection;
  served[answers] ??= new AnswerRoom(memory, ({ message }) =>
    connection.end(errorCode.enhanceYourCalm, message),
  );
  return served[answers];
}

export interface DirectCallsOptions {
  readonly handler: KvHandler;
  readonly random: Random;
  /** A message that is too long for any valid operation is refused by its length, before it has arrived. */
  readonly limits: OperationLimits;
  /** Counts incomplete request bodies. */
  readonly arriving: Arriving;
  /** Bounds the large answers. */
  readonly answers: AnswerMemory;
  /** The certificate of a client without a token names its user. */
  readonly takesCertifiedUsers?: boolean;
}

/** Serves unary calls of KV: nearly all calls of clients, so nothing here is more general than these calls need. */
export class DirectCalls {
  readonly #options: DirectCallsOptions;

  constructor(options: DirectCallsOptions) {
    this.#options = options;
  }

  /** Undefined if the call is another one. */
  take(rpc: Rpc): StreamOwner | undefined {
    const call = calls.get(rpc.head.path);
    if (call === undefined) return undefined;
    return new UnaryRequest(rpc, this.#options.arriving, new DirectCall(rpc, this.#options, call));
  }
}

/** Nobody waits for the value any more. */
const goneReader = Promise.resolve<OperationResult>({ id: 0, result: undefined });

class DirectCall implements UnaryCallee {
  readonly bytesMax: number;
  readonly #rpc: Rpc;
  readonly #options: DirectCallsOptions;
  readonly #call: UnaryCall;
  readonly #trace: Uint8Array;
  /** Of the user. */
  readonly #token: string | undefined;
  #asked: Asked | undefined;
  /** A large answer, and the room that it takes until the stream is over. */
  #held: OperationResult | undefined;
  #room: AnswerRoom | undefined;

  constructor(rpc: Rpc, options: DirectCallsOptions, call: UnaryCall) {
    this.bytesMax = operationBytesMax(call, options.limits);
    this.#rpc = rpc;
    this.#options = options;
    this.#call = call;
    const { head } = rpc;
    const token = bearerToken(headerOf(head, 'authorization'));
    this.#token = token ?? (options.takesCertifiedUsers ? certifiedToken(rpc.socket) : undefined);
    const given = headerOf(head, traceparentHeader);
    const trace = given === undefined ? noBytes : parseTraceparent(given);
    const isAsked = headerOf(head, traceAskedHeader) === '1';
    this.#trace = isAsked ? forced(trace, options.random) : trace;
    if (isAsked) rpc.addHeaders([[traceIdHeader, traceIdOf(this.#trace)]]);
  }

  take(bytes: Uint8Array): void {
    const { verb, request } = this.#call;
    this.#asked = askedOf(verb, request.decode(bytes));
  }

  tooLarge(bytes: number, part: Uint8Array): KeychainError {
    return validateMessageSize(this.#call, bytes, part, this.#options.limits);
  }

  run(): void {
    const operation = this.#asked;
    if (operation === undefined) return;
    this.#rpc.runs();
    try {
      this.#ask(operation).then(
        (result) => this.#answer(result),
        (error: unknown) => this.#fail(error),
      );
    } catch (error) {
      this.#fail(error);
    }
  }

  closed(): void {
    if (this.#held !== undefined) this.#room?.give(this.#held);
    this.#held = undefined;
  }

  #ask(operation: Asked): Promise<OperationResult> {
    const { handler, answers } = this.#options;
    const trace = this.#trace;
    const token = this.#token;
    if (!showsValues(operation)) {
      return handler.execute({ id: 0, timeoutMs: this.#budgetMs(), trace, operation, token });
    }
    this.#room = roomOf(this.#rpc.stream, answers);
    const until = Date.now() + this.#budgetMs();
    const leftMs = (): number => Math.max(1, until - Date.now());
    return this.#room.read({
      id: 0,
      isWrite: !isRead(operation),
      ask: (valueBytesMax) => {
        if (this.#rpc.isOver) return goneReader;
        const timeoutMs = leftMs();
        return handler.execute({ id: 0, timeoutMs, trace, operation, valueBytesMax, token });
      },
      leftMs,
    });
  }

  #budgetMs(): number {
    const { deadline } = this.#rpc;
    return this.#options.handler.budgetMs(
      deadline === undefined ? undefined : deadline - Date.now(),
    );
  }

  #answer(given: OperationResult): void {
    const rpc = this.#rpc;
    rpc.ran();
    if (heldBytes(given) > 0) {
      if (rpc.isOver) this.#room?.give(given);
      else this.#held = given;
    }
    if (rpc.isOver) return;
    const { result } = given;
    if (result?.$case !== this.#call.verb) {
      rpc.refuse(failureOf(result));
      return;
    }
    let frame: Uint8Array;
    try {
      frame = frameOf(this.#call, result);
    } catch (error) {
      rpc.refuse(KeychainError.from(error));
      return;
    }
    const bytes = frame.byteLength - frameHeadBytes;
    if (bytes > messageBytesMax) {
      const why = `Sent message larger than max (${bytes} vs. ${messageBytesMax})`;
      rpc.break(status.RESOURCE_EXHAUSTED, why);
      return;
    }
    rpc.send(frame);
    rpc.succeed();
  }

  #fail(thrown: unknown): void {
    this.#rpc.ran();
    this.#rpc.refuse(KeychainError.from(thrown));
  }
}

const noHead = new Uint8Array(frameHeadBytes);

/** The response message of a result with its frame head, in one buffer. */
function frameOf({ response }: UnaryCall, { value }: Answer): Uint8Array {
  const frame = encoded(response, value, noHead);
  const bytes = frame.byteLength - frameHeadBytes;
  frame[1] = bytes >>> 24;
  frame[2] = bytes >>> 16;
  frame[3] = bytes >>> 8;
  frame[4] = bytes;
  return frame;
}
