import { type handleUnaryCall, type ServerUnaryCall, status } from '@grpc/grpc-js';
import { encoded } from '../base/message-writer.js';
import { pageBytesMax } from '../data/limits.js';
import { type RangeRequest, RangeResponse } from '../gen/etcdserverpb/kv.js';
import { MessageInParts } from '../net/grpc/served-call.js';
import type { Call } from './call.js';
import { joined, lengthOf, partsOf } from './encoded.js';
import { EtcdError, toEtcdError } from './errors.js';
import { range } from './range.js';

/*
 * Range over gRPC. The length of a list leaves first, then each page when the client has taken the one before. A large answer leaves
 * only when it has a part of the memory budget. Otherwise it is dropped, and read again in its turn.
 */

/** gRPC's limit for one message. */
const messageBytesMax = 2 ** 31 - 1;
/** Smaller answers need no part of the budget. */
const smallBytes = 16 << 10;
/** Bytes of answers that wait to be fetched: in all, and on one connection. */
const budgetBytes = 128 << 20;
const connectionBytes = 16 << 20;

interface Answer {
  readonly message: Buffer | MessageInParts;
  /** Memory that it holds until the client has fetched it. */
  readonly heldBytes: number;
}

type GrpcCall = ServerUnaryCall<unknown, unknown>;

export function servedRange(begin: (call: GrpcCall) => Call): handleUnaryCall<unknown, unknown> {
  const budget = new Budget();
  const answer = async (grpc: GrpcCall): Promise<Answer['message']> => {
    if (grpc.request instanceof EtcdError) throw grpc.request;
    const read = (): Promise<Answer> => answerTo(begin(grpc), grpc.request as RangeRequest);
    const first = await read().then((each) =>
      each.heldBytes <= smallBytes || budget.take(grpc, each.heldBytes) ? each : each.heldBytes,
    );
    if (typeof first === 'number') await budget.wait(grpc, first);
    const { message } = typeof first === 'number' ? await read() : first;
    if (message instanceof MessageInParts || message.length <= smallBytes) return message;
    return new MessageInParts(message.length, [message]);
  };
  return (grpc, callback) => {
    answer(grpc).then(
      (message) => callback(null, message),
      (thrown: unknown) => {
        const { code, message: details } = toEtcdError(thrown);
        callback({ code, details });
      },
    );
  };
}

async function answerTo(call: Call, request: RangeRequest): Promise<Answer> {
  const answer = await range(call, request);
  if ('header' in answer) {
    const message = encoded(RangeResponse, answer);
    return { message, heldBytes: message.length };
  }
  const bytes = lengthOf(answer);
  if (bytes > messageBytesMax) {
    const message = `the answer has ${bytes} bytes, and gRPC takes ${messageBytesMax}: set a limit`;
    throw new EtcdError(status.RESOURCE_EXHAUSTED, message);
  }
  if (bytes <= smallBytes) return { message: await joined(answer), heldBytes: bytes };
  const heldBytes = Math.min(bytes, 2 * pageBytesMax);
  return { message: new MessageInParts(bytes, partsOf(answer)), heldBytes };
}

/** The memory of answers. A call keeps its part until its stream is over. */
class Budget {
  #bytes = 0;
  readonly #ofConnection = new Map<string, number>();
  /** Each tries to take its part, in the order of arrival. */
  readonly #waiting = new Set<() => void>();

  take(grpc: GrpcCall, bytes: number): boolean {
    if (grpc.cancelled) return true;
    const peer = grpc.getPeer();
    const held = this.#ofConnection.get(peer) ?? 0;
    if (held > 0 && held + bytes > connectionBytes) return false;
    if (this.#bytes > 0 && this.#bytes + bytes > budgetBytes) return false;
    this.#add(peer, bytes);
    grpc.once('cancelled', () => {
      this.#add(peer, -bytes);
      for (const retry of this.#waiting) retry();
    });
    return true;
  }

  /** Rejects if the client goes away, or its deadline passes. */
  wait(grpc: GrpcCall, bytes: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const retry = (): void => {
        if (grpc.cancelled) reject(new EtcdError(status.CANCELLED, 'context canceled'));
        else if (this.take(grpc, bytes)) resolve();
        else return;
        this.#waiting.delete(retry);
        grpc.off('cancelled', retry);
      };
      this.#waiting.add(retry);
      grpc.once('cancelled', retry);
      retry();
    });
  }

  #add(peer: string, bytes: number): void {
    const held = (this.#ofConnection.get(peer) ?? 0) + bytes;
    this.#bytes += bytes;
    if (held === 0) this.#ofConnection.delete(peer);
    else this.#ofConnection.set(peer, held);
  }
}
