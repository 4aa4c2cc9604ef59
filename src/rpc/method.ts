import type { MethodDefinition } from '@grpc/grpc-js';
import type { KeychainError } from '../base/errors.js';
import type { Call } from './call.js';
import { type Rule, ruleFor } from './rules.js';
import type { Channel, ChannelHandler } from './streams/channel.js';

/** The path and the codecs of a method, as ts-proto generates them. */
export type Definition<Request = unknown, Response = unknown> = MethodDefinition<
  Request,
  Response
> & {
  /** For a stream: the encoding in pieces, which avoid a copy or are shared (rpc/streams/shared-encoding.ts). Undefined: the message is small. */
  responsePieces?(response: Response): readonly Uint8Array[] | undefined;
};

/** A row of the table that a role offers. Every transport serves the same rows, through the guard. */
export type Method = UnaryMethod | StreamMethod;

interface AnyMethod {
  readonly definition: Definition;
  /** Undefined: with TLS nobody may call it. */
  readonly rule: Rule | undefined;
}

export interface UnaryMethod extends AnyMethod {
  readonly kind: 'unary';
  readonly limit: RequestLimit | undefined;
  run(call: Call, request: unknown): unknown;
}

/** Any number of responses. If the definition has no request stream, the channel brings one message. */
export interface StreamMethod extends AnyMethod {
  readonly kind: 'stream';
  accept(call: Call, channel: Channel<unknown>): ChannelHandler<unknown>;
  /** The status with which gRPC ends the stream after an error that has none, such as a full pool of streams. */
  readonly errorOf?: ((thrown: unknown) => StatusError) | undefined;
}

/** Refuses a request by its length, before it has arrived. */
export interface RequestLimit {
  readonly bytesMax: number;
  /** @param part the first bytes of the request */
  refusal(bytes: number, part: Uint8Array): KeychainError | StatusError;
}

/** @param run may throw or reject, with KeychainError or StatusError */
export function unary<Request, Response>(
  definition: Definition<Request, Response>,
  run: (
    call: Call,
    request: Request,
  ) => Promise<NoInfer<Response> | EncodedMessage> | NoInfer<Response> | EncodedMessage,
  limit?: RequestLimit,
): UnaryMethod {
  const rule = ruleFor(definition.path);
  return { kind: 'unary', definition: definition as Definition, rule, limit, run };
}

/** @param accept refuses the call if it throws */
export function stream<Request, Response>(
  definition: Definition<Request, Response>,
  accept: (call: Call, channel: Channel<Response>) => ChannelHandler<Request>,
): StreamMethod {
  const rule = ruleFor(definition.path);
  return { kind: 'stream', definition: definition as Definition, rule, accept };
}

/** E.g. `keychaindb.v1.KV`, each name once. */
export function serviceNames(methods: readonly Method[]): readonly string[] {
  return [...new Set(methods.map(({ definition }) => definition.path.split('/')[1] ?? ''))].sort();
}

/** A response that is encoded already, and may have any size. The transport asks for a part when it has sent the one before. */
export class EncodedMessage {
  /** Of all parts together. */
  readonly bytes: number;
  readonly parts: Uint8Array | AsyncIterable<Uint8Array>;
  /** Memory that it holds at most while it is sent. */
  readonly heldBytes: number;

  constructor(bytes: number, parts: EncodedMessage['parts'], heldBytes = bytes) {
    this.bytes = bytes;
    this.parts = parts;
    this.heldBytes = heldBytes;
  }
}

/** The whole encoding of a method's response, for a transport that can't send parts. */
export async function bytesOf(
  { responseSerialize }: Definition,
  response: unknown,
): Promise<Buffer> {
  if (!(response instanceof EncodedMessage)) return responseSerialize(response);
  const parts: Uint8Array[] = [];
  if (response.parts instanceof Uint8Array) parts.push(response.parts);
  else for await (const part of response.parts) parts.push(part);
  return Buffer.concat(parts);
}

/** A gRPC status that is sent as it is, without the details of a KeychainError. It is an answer, and so has no stack trace. */
export class StatusError extends Error {
  readonly code: number;

  constructor(code: number, message: string) {
    const { stackTraceLimit } = Error;
    Error.stackTraceLimit = 0;
    super(message);
    Error.stackTraceLimit = stackTraceLimit;
    this.code = code;
  }
}
