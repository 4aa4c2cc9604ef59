import type { ServerUnaryCall } from '@grpc/grpc-js';
import { KeychainError } from '../../base/errors.js';
import { unfetchedBytesMax } from '../../rpc/response-budget.js';

/**
 * Limits the large answers that are held until they are fetched: for each connection, and twice as much for all. A call
 * identifies its connection only by the address of the peer.
 */
export class AnswerRooms {
  readonly #limit: number;
  readonly #bytes = new Map<string, number>();
  #sum = 0;

  constructor(limit = unfetchedBytesMax) {
    this.#limit = limit;
  }

  /** Takes room for an answer that may have to wait to be fetched, or says why there is none. */
  refusal(call: ServerUnaryCall<unknown, unknown>, bytes: number): KeychainError | undefined {
    const limit = this.#limit;
    if (bytes === 0 || call.cancelled) return undefined;
    const peer = call.getPeer();
    const before = this.#bytes.get(peer) ?? 0;
    if (before > 0 && before + bytes > limit) return unfetched(before + bytes, limit);
    if (this.#sum + bytes > 2 * limit) return unfetched(this.#sum + bytes, limit);
    this.#bytes.set(peer, before + bytes);
    this.#sum += bytes;
    // This comes when the stream of the call is over, however it ended.
    call.once('cancelled', () => {
      const left = (this.#bytes.get(peer) ?? 0) - bytes;
      this.#sum -= bytes;
      if (left === 0) this.#bytes.delete(peer);
      else this.#bytes.set(peer, left);
    });
    return undefined;
  }
}

function unfetched(actual: number, limit: number): KeychainError {
  return new KeychainError(
    'OVERLOADED',
    `${actual} bytes of answers wait to be fetched and the limit is ${limit} for each connection: fetch answers first`,
    { limit: String(limit), actual: String(actual), flag: '' },
  );
}
