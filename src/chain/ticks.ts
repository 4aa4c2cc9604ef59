import { type Cancel, type Clock, every } from '../base/clock.js';
import { activationDue } from './protocol/activation.js';
import type { ChainInput } from './protocol/inputs.js';
import type { NodeState } from './protocol/state.js';

/** Ticks in one heartbeat interval while something is unusual: a view changes, a link is lost, or the read lease gets short. */
const ticksPerHeartbeat = 4;
/** Each tick wakes the process. So a node rests after so many ticks in which all was well, and ticks once in an interval. */
const ticksBeforeRest = 40;
/** The inputs of a chain that works. */
const routine = new Set<ChainInput['type']>([
  'PeerSaid',
  'UpLinkBeat',
  'DownLinkBeat',
  'ReadsReceived',
  'TicketTaken',
  'WritesReceived',
  'LogSynced',
  'PredecessorSaid',
  'SuccessorSaid',
]);

/** Ticks of a node: regular ones, and one at the moment when the node may activate the newest view. */
export class Ticks {
  readonly #state: NodeState;
  readonly #clock: Clock;
  readonly #tick: () => void;
  #stop: Cancel;
  #calmTicks = 0;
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
    const { readLeaseUntil, timing, active, seen, replica, waiting } = this.#state;
    const mayRead = replica.isCurrent || readLeaseUntil - now > timing.readLeaseMs / 2;
    // Keepalives wait for ticks (R26).
    const isSafe = active === seen && mayRead && waiting.leases.length === 0;
    const wasResting = this.#calmTicks >= ticksBeforeRest;
    if (type === 'LeasesAsked' && isSafe) return;
    this.#calmTicks = type === 'Ticked' && isSafe ? this.#calmTicks + 1 : 0;
    const isResting = this.#calmTicks >= ticksBeforeRest;
    if (isResting === wasResting) return;
    this.#stop();
    this.#stop = this.#begin(isResting ? 1 : ticksPerHeartbeat);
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
