import { type Cancel, type Clock, every } from '../base/clock.js';
import { activationDue } from './protocol/activation.js';
import type { ChainInput } from './protocol/inputs.js';
import type { NodeState } from './protocol/state.js';

/** Ticks in one heartbeat interval. With fewer, a node that gets little processor time loses its place. */
const ticksPerHeartbeat = 4;
/** The same for a node at rest, because each tick wakes the process. A node rests after so many ticks without work. */
const restingTicksPerHeartbeat = 2;
const ticksBeforeRest = 40;
/** These inputs also come to a node without work. */
const routine: ReadonlySet<ChainInput['type']> = new Set([
  'PeerSaid',
  'UpLinkBeat',
  'DownLinkBeat',
]);

/** Ticks of a node: regular ones, and one at the moment when the node may activate the newest view. */
export class Ticks {
  readonly #state: NodeState;
  readonly #clock: Clock;
  readonly #tick: () => void;
  #stop: Cancel;
  #idleTicks = 0;
  #isClosed = false;
  #due: number | undefined;
  #cancel: Cancel = () => undefined;

  constructor(state: NodeState, clock: Clock, tick: () => void) {
    this.#state = state;
    this.#clock = clock;
    this.#tick = tick;
    this.#stop = this.#begin(ticksPerHeartbeat);
  }

  /** Call this after every turn. */
  turned(input: ChainInput): void {
    if (this.#isClosed) return;
    if (!routine.has(input.type)) this.#setPace(input);
    this.#awaitActivation();
  }

  #begin(perHeartbeat: number): Cancel {
    return every(this.#clock, this.#state.timing.heartbeatMs / perHeartbeat, this.#tick);
  }

  #setPace({ type, now }: ChainInput): void {
    const { readLeaseUntil, timing, active, seen, replica } = this.#state;
    const mayRead = replica.isCurrent || readLeaseUntil - now > timing.readLeaseMs / 2;
    const isSafe = active === seen && mayRead;
    const wasResting = this.#idleTicks >= ticksBeforeRest;
    this.#idleTicks = type === 'Ticked' && isSafe ? this.#idleTicks + 1 : 0;
    const isResting = this.#idleTicks >= ticksBeforeRest;
    if (isResting === wasResting) return;
    this.#stop();
    this.#stop = this.#begin(isResting ? restingTicksPerHeartbeat : ticksPerHeartbeat);
  }

  /** Sets a tick for the next activation, since writes and reads of dirty keys wait for it. */
  #awaitActivation(): void {
    const due = activationDue(this.#state);
    if (due === this.#due) return;
    this.#cancel();
    this.#due = due;
    const left = due === undefined ? 0 : due - this.#clock.monotonic();
    // An activation that is already due was tried in this step, or waits for something else than time. Timers may be early by 1 ms.
    this.#cancel = left > 0 ? this.#clock.after(Math.ceil(left) + 1, this.#tick) : () => undefined;
  }

  close(): void {
    this.#isClosed = true;
    this.#stop();
    this.#cancel();
  }
}
