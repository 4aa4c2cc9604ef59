import type { Cancel, Clock } from '../base/clock.js';
import { KeychainError, overloaded } from '../base/errors.js';
import { memoryBounds, memoryPressure } from '../base/memory-bounds.js';
import { measure } from '../base/message-check.js';
import type { ProcessUsage } from '../base/process-usage.js';
import { Operation, type OperationResult } from '../gen/keychaindb/v1/kv.js';
import { cheapBytesMax } from '../model/operations/limits.js';
import { isCostly, isRead, valueBytesOf } from '../model/operations/lookup.js';
import type { Verb } from '../model/operations/operation.js';
import { callerWaits } from '../rpc/call.js';
import { errorResult } from '../rpc/streams/operation-error.js';
import { AdmissionWindow, type Period, type WindowLimits } from './admission-window.js';

/*
 * Clients take turns. Behind this queue all work is first come, first served: at the proxy, on the streams and at the nodes. So the
 * backlog of a greedy client must wait here, where others can pass it.
 *
 * Operations of a similar cost share a lane, and each lane lets a window of them run. The others wait, each connection in its own
 * order. The connection that has used the least time goes next (start-time fair queuing: Goyal, Vin and Cheng 1996). In the lanes of
 * cheap operations, a connection with nothing under way does not wait, except for a get that follows a large one. Nor does its range,
 * if the one before was short: nobody knows the cost of a range in advance, and a round of other clients' long lists may take seconds.
 *
 * A request that passes the queue still needs several turns of the event loop. Even the smallest windows can make these turns long,
 * with their garbage and their bytes. So the backlog rests after a long turn, as long as there are clients without a backlog.
 */

const cheap: WindowLimits = { min: 256, first: 512, max: 2_048 };
/** A write costs several times as much as a get, at each member. */
const cheapWrites: WindowLimits = { ...cheap, first: cheap.min };
/** A node reads at most 64 states at a time. */
const costly: WindowLimits = { min: 1, first: 4, max: 64 };
/** Logins have a queue of their own, and the others come from operators, who must get through to end an overload. */
const unqueued: ReadonlySet<Verb> = new Set([
  'login',
  'getSalt',
  'getAuth',
  'changeAuth',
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
/** If a tick is later than this, the backlog rests: one tick for each such delay, up to a limit. */
const lateMsMax = 10;
const restTicksMax = 5;
/** The rest while memory is short: each burst is then followed by full collections. */
const collectionTicks = 10;
/** The window of cheap writes after a rest. */
const restedWrites = 32;
/** Milliseconds after a modest request in which the backlog rests for the sake of the next one. */
const modestMs = 1_000;
/** A request is modest if its connection has had none in its lane for so many milliseconds. */
const pauseMsMin = 10;
/** Cheap operations that a connection may run during a rest. */
const lightRunningMax = 16;

type Run = (operation: Operation) => Promise<OperationResult>;

interface Waiting {
  readonly operation: Operation;
  readonly run: Run;
  readonly bytes: number;
  /** Monotonic milliseconds. */
  readonly deadline: number;
  readonly answer: (result: OperationResult | Promise<OperationResult>) => void;
}

/** One connection in one lane. */
class Flow {
  waiting: Waiting[] = [];
  waitingBytes = 0;
  running = 0;
  /** Virtual time: it grows with the milliseconds that the operations of this flow have taken. */
  usedMs = 0;
  /** Its last operation was a short range. */
  wasShort = false;
  /** Its last get found a large value. */
  wasLarge = false;
  /** Its newest operation came alone, after a pause. So does the first one of a burst, which is why only its end counts. */
  beganModestly = false;
  /** Monotonic milliseconds. */
  endedAt: number | undefined;

  get isIdle(): boolean {
    return this.running === 0 && this.waiting.length === 0;
  }

  isModest(now: number): boolean {
    return this.isIdle && !this.wasLarge && now - (this.endedAt ?? now) > pauseMsMin;
  }
}

class Lane {
  readonly window: AdmissionWindow;
  readonly isCheap: boolean;
  readonly flows = new WeakMap<object, Flow>();
  /** The flows with waiting operations. */
  readonly backlog = new Set<Flow>();
  /** The virtual time of the last turn. A flow that was idle goes on from here, so it can't save up turns. */
  usedMs = 0;

  constructor(limits: WindowLimits) {
    this.window = new AdmissionWindow(limits);
    this.isCheap = limits !== costly;
  }

  flowOf(connection: object): Flow {
    let flow = this.flows.get(connection);
    if (flow === undefined) {
      flow = new Flow();
      this.flows.set(connection, flow);
    }
    return flow;
  }

  get lightest(): Flow | undefined {
    let lightest: Flow | undefined;
    for (const flow of this.backlog) {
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
    read: new Lane(cheap),
    write: new Lane(cheapWrites),
    keepAlive: new Lane(cheap),
    costlyRead: new Lane(costly),
    costlyWrite: new Lane(costly),
  };
  /** The reads that `executeNow` has run in this turn of the event loop. */
  readonly #ofThisTurn: { readonly flow: Flow; readonly period: Period }[] = [];
  #cancelTick: Cancel | undefined;
  #isClosed = false;
  /** Monotonic milliseconds of the last modest request. */
  #modestAt = Number.NEGATIVE_INFINITY;
  #restTicksLeft = 0;

  constructor(options: FairQueueOptions) {
    this.#options = options;
  }

  /**
   * Runs an operation when it has its turn, with the time that it has left by then.
   * @param connection compared by identity
   * @param run never rejects
   */
  execute(connection: object, operation: Operation, run: Run): Promise<OperationResult> {
    const lane = this.#laneOf(operation);
    if (lane === undefined) return run(operation);
    const now = this.#options.clock.monotonic();
    const flow = lane.flowOf(connection);
    // Large writes wait in the transport for memory, so they arrive here one by one.
    flow.beganModestly = flow.isModest(now) && (lane.isCheap || !isLarge(operation));
    const isFree = this.#isFree(lane, flow, now);
    if (flow.waiting.length === 0) flow.usedMs = Math.max(flow.usedMs, lane.usedMs);
    if (isFree) lane.usedMs = flow.usedMs;
    if (isFree || (flow.isIdle && mayPass(lane, flow, operation, now)))
      return this.#start(lane, flow, operation, run, now);
    const size = measure(Operation, operation);
    // The router refuses it.
    if (typeof size !== 'number') return run(operation);
    const [bytes, deadline] = [size + overheadBytes, now + callerWaits(operation)];
    return new Promise((answer) => {
      flow.waiting.push({ operation, run, bytes, deadline, answer });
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
    connection: object,
    run: (now: number) => OperationResult | undefined,
  ): OperationResult | undefined {
    const { clock } = this.#options;
    const lane = this.#lanes.read;
    const now = clock.monotonic();
    const flow = lane.flowOf(connection);
    if (!this.#isFree(lane, flow, now)) return undefined;
    const result = run(now);
    if (result === undefined) return undefined;
    flow.beganModestly = flow.isModest(now);
    flow.wasLarge = false;
    flow.running += 1;
    if (this.#ofThisTurn.push({ flow, period: lane.window.take(now) }) === 1)
      clock.soon(this.#endTurn);
    return result;
  }

  readonly #endTurn = (): void => {
    const lane = this.#lanes.read;
    const now = this.#options.clock.monotonic();
    for (const { flow, period } of this.#ofThisTurn) this.#end(lane, flow, period, now);
    this.#ofThisTurn.length = 0;
    if (lane.backlog.size > 0) this.#startWaiting(lane, now);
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

  /** A rest is for the connections that have a backlog, or are about to. */
  #isFree(lane: Lane, flow: Flow, now: number): boolean {
    if (lane.backlog.size === 0 && this.#hasRoom(lane, now)) return true;
    if (this.#restTicksLeft === 0 || flow.waiting.length > 0 || flow.wasLarge) return false;
    const isLight = lane.isCheap ? flow.running < lightRunningMax : flow.beganModestly;
    // The window of gets may have shrunk for the sake of large values.
    return isLight && lane.window.hasRoom(now, lane === this.#lanes.read ? cheap.min : 0);
  }

  #hasRoom(lane: Lane, now: number): boolean {
    const rests = this.#restTicksLeft > 0 && lane !== this.#lanes.keepAlive;
    return (!rests && lane.window.hasRoom(now)) || this.#isClosed || this.#options.isStalled();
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
    void result.then(({ result, withheldBytes = 0 }) => {
      const endedAt = this.#options.clock.monotonic();
      this.#end(lane, flow, period, endedAt);
      flow.usedMs += endedAt - now;
      flow.wasLarge =
        (result?.$case === 'get' ? result.value.value.length : withheldBytes) > cheapBytesMax;
      flow.wasShort = isShortRange(result);
      if (!lane.isCheap && memoryPressure(this.#options.usage) === 'critical')
        lane.window.minimize();
      else if (result?.$case !== 'error') lane.window.adapt(endedAt - now, lane.backlog.size > 0);
      if (lane.backlog.size > 0) this.#startWaiting(lane, endedAt);
    });
    return result;
  }

  #end(lane: Lane, flow: Flow, period: Period, now: number): void {
    flow.running -= 1;
    flow.endedAt = now;
    if (flow.beganModestly) this.#modestAt = now;
    lane.window.release(period);
  }

  #startWaiting(lane: Lane, now: number): void {
    while (this.#hasRoom(lane, now)) {
      const flow = lane.lightest;
      const next = flow?.waiting.shift();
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
    if (flow.waiting.length > 0) backlog.add(flow);
    else backlog.delete(flow);
  }

  /** The connection with the most bytes loses its newest operation. */
  #refuseHeaviest(): void {
    const [lane, flow] = Object.values(this.#lanes)
      .flatMap((each) => Array.from(each.backlog, (waits) => [each, waits] as const))
      .reduce((most, each) => (each[1].waitingBytes > most[1].waitingBytes ? each : most));
    const { operation, bytes, answer } = flow.waiting.pop() as Waiting;
    const message = `requests of ${this.bytes} bytes wait for their turn at this server and the limit is ${this.limit}. This connection has the largest share: send fewer at once`;
    answer(errorResult(operation.id, overloaded(message, this.bytes, this.limit)));
    this.#count(lane, flow, -bytes);
  }

  #planTick(): void {
    if (this.#cancelTick !== undefined) return;
    const { clock } = this.#options;
    const dueAt = clock.monotonic() + tickMs;
    this.#cancelTick = clock.after(tickMs, () => {
      const now = clock.monotonic();
      this.#cancelTick = undefined;
      if (this.bytes > 0) this.#planRest(now - dueAt, now);
      this.#tick();
    });
  }

  /** The backlog runs for at least one tick between two rests. */
  #planRest(lateMs: number, now: number): void {
    if (this.#restTicksLeft > 0) this.#restTicksLeft -= 1;
    else if (lateMs > lateMsMax && now - this.#modestAt < modestMs) {
      const isShort = memoryPressure(this.#options.usage) !== 'ample';
      this.#restTicksLeft = isShort
        ? collectionTicks
        : Math.min(restTicksMax, Math.ceil(lateMs / lateMsMax));
      const { read, write, costlyRead, costlyWrite } = this.#lanes;
      if ([...read.backlog].some(({ wasLarge }) => wasLarge)) read.window.minimize(costly.min);
      write.window.minimize(restedWrites);
      costlyRead.window.minimize();
      costlyWrite.window.minimize();
    }
  }

  #tick(): void {
    const now = this.#options.clock.monotonic();
    for (const lane of Object.values(this.#lanes)) {
      for (const flow of lane.backlog) {
        const due = flow.waiting.filter(({ deadline }) => deadline <= now);
        if (due.length === 0) continue;
        flow.waiting = flow.waiting.filter(({ deadline }) => deadline > now);
        for (const each of due) {
          this.#count(lane, flow, -each.bytes);
          each.answer(late(each));
        }
      }
      this.#startWaiting(lane, now);
    }
    if (this.bytes > 0) this.#planTick();
    else this.#restTicksLeft = 0;
  }
}

/** May the only operation of a connection pass the waiting ones? */
function mayPass(
  lane: Lane,
  { wasShort, wasLarge }: Flow,
  { operation }: Operation,
  now: number,
): boolean {
  if (lane.isCheap) return !wasLarge;
  return wasShort && operation?.$case === 'range' && lane.window.hasRoom(now, passingMax);
}

function isLarge(operation: Operation): boolean {
  const size = measure(Operation, operation);
  return typeof size === 'number' && size > cheapBytesMax;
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
