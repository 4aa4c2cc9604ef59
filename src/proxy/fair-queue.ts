import type { Cancel, Clock } from '../base/clock.js';
import { KeychainError, overloaded } from '../base/errors.js';
import { memoryBounds, memoryPressure } from '../base/memory-bounds.js';
import { measure } from '../base/message-check.js';
import type { ProcessUsage } from '../base/process-usage.js';
import { Operation, type OperationResult } from '../gen/keychaindb/v1/kv.js';
import { cheapBytesMax } from '../model/operations/limits.js';
import { isCostly, isRead, valueBytesOf } from '../model/operations/lookup.js';
import type { Verb } from '../model/operations/operation.js';
import type { Account, Flow } from '../rpc/account.js';
import { callerWaits } from '../rpc/call.js';
import { errorResult } from '../rpc/streams/operation-error.js';
import { AdmissionWindow, type Period, type WindowLimits } from './admission-window.js';

/*
 * Clients take turns. Behind this queue all work is first come, first served: at the proxy, on the streams and at the nodes. So the
 * backlog of a greedy client must wait here, where others can pass it.
 *
 * Operations of a similar cost share a lane, and each lane lets a window of them run. The others wait, each connection in its own
 * order. The connection that has used the least time goes next (start-time fair queuing: Goyal, Vin and Cheng 1996). A cheap
 * operation passes if its connection has no other in that lane. Nobody knows the cost of a range in advance, so it passes if the one
 * before was short. On a busy server a short range takes as long as a page of a long one, and would wait for a whole round of those.
 *
 * test/proxy/fair-queue-mixes.test.ts has the mixes of clients that need each rule.
 */

const cheap: WindowLimits = { min: 256, first: 256, max: 2_048 };
/** A node reads at most 64 states at a time. */
const costly: WindowLimits = { min: 1, first: 4, max: 64 };
/** Logins have a queue of their own, and the others come from operators, who must get through to end an overload. */
const unqueued: ReadonlySet<Verb> = new Set([
  'login',
  'getSalt',
  'getAuth',
  'changeAuth',
  'changeQuota',
  'changeStandby',
  'replay',
  'compact',
]);
/** Bytes that a waiting operation and its call take besides the message, about. */
const overheadBytes = 2 << 10;
/** A range of at most so many keys is short, unless their values are large. */
const shortKeysMax = 32;
/** Ranges that may run beyond the window. Any of them may turn out to be long. */
const passingMax = 16;
/** Milliseconds between two checks of the deadlines, while any operation waits. */
const tickMs = 50;

type Run = (operation: Operation) => Promise<OperationResult>;

interface Waiting {
  readonly operation: Operation;
  readonly run: Run;
  readonly bytes: number;
  /** Monotonic milliseconds. */
  readonly deadline: number;
  readonly answer: (result: OperationResult | Promise<OperationResult>) => void;
}

class Lane {
  /** Names the lane in the accounts. */
  readonly id: number;
  readonly window: AdmissionWindow;
  readonly isCheap: boolean;
  /** The flows with waiting operations, oldest operation first. */
  readonly backlog = new Map<Flow, Waiting[]>();
  /** The virtual time of the last turn. A flow that was idle goes on from here, so it can't save up turns. */
  usedMs = 0;

  constructor(id: number, limits: WindowLimits) {
    this.id = id;
    this.window = new AdmissionWindow(limits);
    this.isCheap = limits === cheap;
  }

  get lightest(): Flow | undefined {
    let lightest: Flow | undefined;
    for (const flow of this.backlog.keys()) {
      if (lightest === undefined || flow.usedMs < lightest.usedMs) lightest = flow;
    }
    return lightest;
  }
}

export interface FairQueueOptions {
  readonly clock: Clock;
  readonly usage?: ProcessUsage | undefined;
  /** True: the chain is unlikely to answer. Then nothing waits here, so that each caller learns the cause from the router. */
  isStalled(): boolean;
}

export class FairQueue {
  readonly limit = memoryBounds.waiting.all;
  /** Of the waiting operations. */
  bytes = 0;
  readonly #options: FairQueueOptions;
  readonly #lanes = {
    read: new Lane(0, cheap),
    write: new Lane(1, cheap),
    keepAlive: new Lane(2, cheap),
    costlyRead: new Lane(3, costly),
    costlyWrite: new Lane(4, costly),
  };
  /** The reads that `executeNow` has run in this turn of the event loop. */
  readonly #ofThisTurn: { readonly flow: Flow; readonly period: Period }[] = [];
  #cancelTick: Cancel | undefined;
  #isClosed = false;

  constructor(options: FairQueueOptions) {
    this.#options = options;
  }

  /**
   * Runs an operation when it has its turn, with the time that it has left by then.
   * @param run never rejects
   */
  execute(account: Account, operation: Operation, run: Run): Promise<OperationResult> {
    const lane = this.#laneOf(operation);
    if (lane === undefined) return run(operation);
    const now = this.#options.clock.monotonic();
    const flow = account.flowIn(lane.id);
    const isFree = this.#isFree(lane, now);
    const isWaiting = flow.waitingBytes > 0;
    if (!isWaiting) flow.usedMs = Math.max(flow.usedMs, lane.usedMs);
    if (isFree) lane.usedMs = flow.usedMs;
    const isAlone = flow.running === 0 && !isWaiting;
    if (isFree || (isAlone && mayPass(lane, flow, operation, now)))
      return this.#start(lane, flow, operation, run, now);
    const size = measure(Operation, operation);
    // The router refuses it.
    if (typeof size !== 'number') return run(operation);
    const [bytes, deadline] = [size + overheadBytes, now + callerWaits(operation)];
    return new Promise((answer) => {
      const waiting = lane.backlog.get(flow) ?? [];
      waiting.push({ operation, run, bytes, deadline, answer });
      lane.backlog.set(flow, waiting);
      this.#count(lane, flow, bytes);
      while (this.bytes > this.limit) this.#refuseHeaviest();
      this.#planTick();
    });
  }

  /**
   * Runs a read of one key that ends in this turn of the event loop, if it need not wait here. The read counts in the window until the
   * turn is over, so a flood of such reads queues up as any other.
   * @param run returns undefined if the read can't end now
   */
  executeNow(
    account: Account,
    run: (now: number) => OperationResult | undefined,
  ): OperationResult | undefined {
    const { clock } = this.#options;
    const lane = this.#lanes.read;
    const now = clock.monotonic();
    if (!this.#isFree(lane, now)) return undefined;
    const result = run(now);
    if (result === undefined) return undefined;
    const flow = account.flowIn(lane.id);
    flow.running += 1;
    if (this.#ofThisTurn.push({ flow, period: lane.window.take(now) }) === 1)
      clock.soon(this.#endTurn);
    return result;
  }

  readonly #endTurn = (): void => {
    const lane = this.#lanes.read;
    for (const { flow, period } of this.#ofThisTurn) this.#end(lane, flow, period);
    this.#ofThisTurn.length = 0;
    if (lane.backlog.size > 0) this.#startWaiting(lane, this.#options.clock.monotonic());
  };

  /** Lets all operations run, now and later: the process is about to stop. */
  close(): void {
    this.#isClosed = true;
    this.#cancelTick?.();
    this.#tick();
  }

  #laneOf({ operation: asked }: Operation): Lane | undefined {
    const lanes = this.#lanes;
    if (asked === undefined || unqueued.has(asked.$case)) return undefined;
    if (asked.$case === 'keepLeaseAlive') return lanes.keepAlive;
    if (isCostly(asked)) return isRead(asked) ? lanes.costlyRead : lanes.costlyWrite;
    return isRead(asked) ? lanes.read : lanes.write;
  }

  #isFree(lane: Lane, now: number): boolean {
    return lane.backlog.size === 0 && this.#hasRoom(lane, now);
  }

  #hasRoom(lane: Lane, now: number): boolean {
    return lane.window.hasRoom(now) || this.#isClosed || this.#options.isStalled();
  }

  #start(
    lane: Lane,
    flow: Flow,
    operation: Operation,
    run: Run,
    now: number,
  ): Promise<OperationResult> {
    const period = lane.window.take(now);
    flow.running += 1;
    // The true cost is known only at the end. This advance lets flows with equal times alternate.
    flow.usedMs += 1;
    const result = run(operation);
    void result.then(({ result }) => {
      const endedAt = this.#options.clock.monotonic();
      this.#end(lane, flow, period);
      flow.usedMs += endedAt - now;
      flow.wasShort = isShortRange(result);
      if (!lane.isCheap && memoryPressure(this.#options.usage) === 'critical')
        lane.window.minimize();
      else if (result?.$case !== 'error') lane.window.adapt(endedAt - now, lane.backlog.size > 0);
      if (lane.backlog.size > 0) this.#startWaiting(lane, endedAt);
    });
    return result;
  }

  #end(lane: Lane, flow: Flow, period: Period): void {
    flow.running -= 1;
    lane.window.release(period);
  }

  #startWaiting(lane: Lane, now: number): void {
    while (this.#hasRoom(lane, now)) {
      const flow = lane.lightest;
      const next = flow && lane.backlog.get(flow)?.shift();
      if (flow === undefined || next === undefined) return;
      this.#count(lane, flow, -next.bytes);
      lane.usedMs = Math.max(lane.usedMs, flow.usedMs);
      if (next.deadline <= now) next.answer(late(next));
      else {
        const operation = { ...next.operation, timeoutMs: Math.ceil(next.deadline - now) };
        next.answer(this.#start(lane, flow, operation, next.run, now));
      }
    }
  }

  /** Call this after each change of the operations that wait in a flow. */
  #count({ backlog }: Lane, flow: Flow, bytes: number): void {
    flow.waitingBytes += bytes;
    this.bytes += bytes;
    if (flow.waitingBytes === 0) backlog.delete(flow);
  }

  /** The connection with the most bytes loses its newest operation. */
  #refuseHeaviest(): void {
    const { lane, flow, waiting } = Object.values(this.#lanes)
      .flatMap((lane) => Array.from(lane.backlog, ([flow, waiting]) => ({ lane, flow, waiting })))
      .reduce((most, each) => (each.flow.waitingBytes > most.flow.waitingBytes ? each : most));
    const { operation, bytes, answer } = waiting.pop() as Waiting;
    const message = `requests of ${this.bytes} bytes wait for their turn at this server and the limit is ${this.limit}. This connection has the largest share: send fewer at once`;
    answer(errorResult(operation.id, overloaded(message, this.bytes, this.limit)));
    this.#count(lane, flow, -bytes);
  }

  #planTick(): void {
    this.#cancelTick ??= this.#options.clock.after(tickMs, () => {
      this.#cancelTick = undefined;
      this.#tick();
    });
  }

  #tick(): void {
    const now = this.#options.clock.monotonic();
    for (const lane of Object.values(this.#lanes)) {
      for (const [flow, waiting] of lane.backlog) {
        const due = waiting.filter(({ deadline }) => deadline <= now);
        if (due.length === 0) continue;
        lane.backlog.set(
          flow,
          waiting.filter(({ deadline }) => deadline > now),
        );
        for (const each of due) {
          this.#count(lane, flow, -each.bytes);
          each.answer(late(each));
        }
      }
      this.#startWaiting(lane, now);
    }
    if (this.bytes > 0) this.#planTick();
  }
}

/** May the only operation of a flow pass the waiting ones? */
function mayPass(lane: Lane, { wasShort }: Flow, { operation }: Operation, now: number): boolean {
  if (lane.isCheap) return true;
  return wasShort && operation?.$case === 'range' && lane.window.hasRoom(now, passingMax);
}

function isShortRange(result: OperationResult['result']): boolean {
  if (result?.$case !== 'range') return false;
  const { entries, encoded } = result.value;
  return (
    (encoded?.keys ?? entries.length) <= shortKeysMax && valueBytesOf({ result }) <= cheapBytesMax
  );
}

function late({ operation }: Waiting): OperationResult {
  const message =
    'the request waited for its turn until its deadline; nothing was applied: send fewer at once, or allow more time';
  return errorResult(operation.id, new KeychainError('DEADLINE', message));
}
