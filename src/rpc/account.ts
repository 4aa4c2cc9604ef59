import { type Budget, type Disconnect, Share } from './budget.js';
import { type RequestMemory, RequestShare } from './request-memory.js';
import { type ResponseMemory, ResponseShare } from './response-budget.js';

/** The memory of a process for calls. All of its addresses share it. */
export interface CallMemory {
  readonly requests: RequestMemory;
  readonly responses: ResponseMemory;
}

/** All that one connection uses of a server. */
export class Account {
  readonly requests: RequestShare;
  readonly responses: ResponseShare;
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

  /** The transport calls this when the connection is gone. */
  close(): void {
    this.requests.close();
    this.responses.close();
    this.#sorts?.close();
  }
}
