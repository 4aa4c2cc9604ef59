import type { Clock } from '../base/clock.js';
import type { Operation, OperationResult } from '../gen/keychaindb/v1/kv.js';
import { callerWaits } from '../rpc/call.js';
import type { Edge, NearResult } from '../rpc/operations.js';

/*
 * R21: reads that name the newest revision wait while any write is in flight. Those of one turn of the event loop share one wait.
 *
 * One of them is sent after all have arrived. If the node of this process answers it, that node has every write and every change of
 * rights that was acknowledged before. So it answers the others by a call, from its committed state. In all other cases each is sent.
 */

export interface SharedWaitsOptions {
  readonly clock: Pick<Clock, 'monotonic' | 'soon'>;
  /** The id of the node in this process. */
  readonly near: string;
  /** Takes a read through the router. Never rejects. */
  send(operation: Operation, edge: Edge): Promise<OperationResult>;
  readAfter(operation: Operation, edge: Edge, beganAt: number, newest: number): NearResult;
}

interface Waiting {
  readonly operation: Operation;
  readonly edge: Edge;
  /** Monotonic milliseconds. */
  readonly beganAt: number;
  readonly deadline: number;
  readonly answer: (result: OperationResult | Promise<OperationResult>) => void;
}

export class SharedWaits {
  readonly #options: SharedWaitsOptions;
  #ofThisTurn: Waiting[] = [];

  constructor(options: SharedWaitsOptions) {
    this.#options = options;
  }

  /** Call this for a read that has its place in the fair queue: that bounds their number. */
  add(operation: Operation, edge: Edge): Promise<OperationResult> {
    const { clock } = this.#options;
    const beganAt = clock.monotonic();
    const deadline = beganAt + callerWaits(operation);
    return new Promise((answer) => {
      if (this.#ofThisTurn.push({ operation, edge, beganAt, deadline, answer }) === 1)
        clock.soon(() => void this.#endTurn());
    });
  }

  async #endTurn(): Promise<void> {
    const { near, readAfter } = this.#options;
    const reads = this.#ofThisTurn;
    this.#ofThisTurn = [];
    // So no read waits beyond its deadline.
    const first = reads.reduce((a, b) => (b.deadline < a.deadline ? b : a));
    const result = await this.#send(first);
    first.answer(result);
    const newest = revisionNamedBy(near, result);
    for (const each of reads) {
      if (each === first) continue;
      const found = newest && readAfter(each.operation, each.edge, each.beganAt, newest);
      each.answer(typeof found === 'object' ? found : this.#send(each));
    }
  }

  #send({ operation, edge, deadline }: Waiting): Promise<OperationResult> {
    const { clock, send } = this.#options;
    const timeoutMs = Math.max(1, Math.ceil(deadline - clock.monotonic()));
    return send({ ...operation, timeoutMs }, edge);
  }
}

/** Undefined: the read has failed, or another node has answered it. */
function revisionNamedBy(node: string, { result }: OperationResult): number | undefined {
  if (result?.$case !== 'error') {
    const served = result?.value.served;
    return served?.node === node ? served.revision : undefined;
  }
  const { reason, metadata } = result.value;
  const isAnswer = reason === 'KEY_NOT_FOUND' && metadata['node'] === node;
  return isAnswer ? Number(metadata['revision']) : undefined;
}
