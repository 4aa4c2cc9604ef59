import { type handleUnaryCall, type ServerUnaryCall, status } from '@grpc/grpc-js';
import { encoded } from '../base/message-writer.js';
import { pageBytesMax } from '../data/limits.js';
import {
  type RangeRequest,
  RangeResponse,
  RangeRequest_SortTarget as Target,
} from '../gen/etcdserverpb/kv.js';
import { MessageInParts } from '../net/grpc/served-call.js';
import type { Call } from './call.js';
import { EtcdError, toEtcdError } from './errors.js';
import { keyValueOf } from './key-value.js';
import { isOneKey } from './keys.js';
import { range } from './range.js';
import { pagesOf } from './range-pages.js';
import { checkRange, hasFilters, planOf } from './range-plan.js';
import { newestRevision } from './revision.js';

/*
 * Range over gRPC. A node's records are the bytes of etcd's answer, and its index knows their total length. So a list in the order of
 * its keys is never decoded, and never whole in memory: its length leaves first, then each page when the client has taken the one
 * before. A large answer leaves only when it has a part of the memory budget. Otherwise it is dropped, and read again in its turn.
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
  const { countOnly, keysOnly, serializable, sortTarget } = request;
  const isPlain = !(
    countOnly ||
    keysOnly ||
    serializable ||
    isOneKey(request) ||
    hasFilters(request)
  );
  const list = isPlain && sortTarget === Target.KEY ? await listOf(call, request) : undefined;
  if (list !== undefined) return list;
  const message = encoded(RangeResponse, await range(call, request));
  return { message, heldBytes: message.length };
}

/** Undefined: the node runs an older program, and does not know the length of the list. */
async function listOf(call: Call, request: RangeRequest): Promise<Answer | undefined> {
  checkRange(request);
  const pages = pagesOf(call, request, { ...planOf(request), isEncoded: true }, {});
  const [newest, { value: first }] = await Promise.all([
    request.revision > 0 ? newestRevision(call) : 0,
    pages.next(),
  ]);
  if (first?.encoded === undefined) return undefined;
  const { count } = first;
  const { kvs, totalBytes } = first.encoded;
  const header = call.header(Math.max(newest, first.revision));
  const more = request.limit > 0 && count > request.limit;
  const head = encoded(RangeResponse, { header, kvs: [], more, count });
  const bytes = head.length + totalBytes;
  if (bytes > messageBytesMax) {
    const message = `the answer has ${bytes} bytes, and gRPC takes ${messageBytesMax}: set a limit`;
    throw new EtcdError(status.RESOURCE_EXHAUSTED, message);
  }
  if (bytes <= smallBytes) return { message: Buffer.concat([head, kvs]), heldBytes: bytes };
  async function* parts(): AsyncIterable<Uint8Array> {
    yield head;
    yield kvs;
    for await (const page of pages) {
      // During an upgrade an older node may answer a later page.
      const entries = page.entries.map((entry) => keyValueOf(entry.key, entry));
      const rest = { header: undefined, kvs: entries, more: false, count: 0 };
      yield page.encoded?.kvs ?? encoded(RangeResponse, rest);
    }
  }
  const heldBytes = Math.min(bytes, kvs.length + pageBytesMax);
  return { message: new MessageInParts(bytes, parts()), heldBytes };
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
