import { type Budget, type Disconnect, Share } from './budget.js';
import { type RequestMemory, RequestShare } from './request-memory.js';
import { type ResponseMemory, ResponseShare } from './response-budget.js';

/** The memory of a process for calls. All of its addresses share it. */
export interface CallMemory {
  readonly requests: RequestMemory;
  readonly responses: ResponseMemory;
}

/** What one connection uses of one lane of the fair queue (proxy/fair-queue.ts). */
export class Flow {
  running = 0;
  waitingBytes = 0;
  /** Virtual time: it grows with the milliseconds that the operations of this flow have taken. */
  usedMs = 0;
  /** Its last operation was a short range. */
  wasShort = false;
}

/** All that one connection uses of a server. */
export class Account {
  readonly requests: RequestShare;
  readonly responses: ResponseShare;
  readonly #flows: Flow[] = [];
  #sorts: Share | undefined;

  /** @param disconnect ends the connection, if it holds memory and fetches nothing */
  constructor(memory: CallMemory, disconnect: Disconnect) {
    this.requests = new RequestShare(memory.requests.budget, disconnect);
    this.responses = new ResponseShare(memory.responses, disconnect);
  }

  /** Few connections ever sort, and only etcd's API has a budget for it. */
  sortsIn(budget: Budget): Share {
    this.#sorts ??= new Share(budget, this.responses.disconnect);
    return this.#sorts;
  }

  flowIn(lane: number): Flow {
    this.#flows[lane] ??= new Flow();
    return this.#flows[lane];
  }

  /**
   * The transport calls this when the connection is gone. Operations in the fair queue still run: one may free a lock. They keep their
   * reservations until they end, or a client could start any number of large requests by connecting again.
   */
  close(): void {
    this.responses.close();
    this.#sorts?.close();
  }
}
