import { type Cancel, type Clock, every } from '../base/clock.js';
import type { ChainInput } from './protocol/inputs.js';
import { activationDue } from './protocol/links/activation.js';
import type { NodeState } from './protocol/state.js';
import type { Vitals } from './vitals.js';

/** Ticks in one heartbeat interval while something is unusual: a view changes, a link is lost, the read lease gets short, or the process is strained. */
const ticksPerHeartbeat = 4;
/** Each tick wakes the process. So a node rests after so many ticks in which all was well, and ticks once in an interval. */
const ticksBeforeRest = 40;
/** The inputs of a chain that works. */
const routine = new Set<ChainInput['type']>([
  'PeerSaid',
  'UpLinkArriving',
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
  readonly #vitals: Pick<Vitals, 'isStrained'>;
  #stop: Cancel;
  #calmTicks = 0;
  #isClosed = false;
  #due: number | undefined;
  #cancel: Cancel = () => undefined;

  constructor(
    state: NodeState,
    clock: Clock,
    vitals: Pick<Vitals, 'isStrained'>,
    tick: () => void,
  ) {
    this.#state = state;
    this.#clock = clock;
    this.#vitals = vitals;
    this.#tick = tick;
    this.#stop = every(clock, this.everyMs, tick);
  }

  get everyMs(): number {
    const isResting = this.#calmTicks >= ticksBeforeRest;
    return this.#state.timing.heartbeatMs / (isResting ? 1 : ticksPerHeartbeat);
  }

  /** Call this after every turn. */
  turned(input: ChainInput): void {
    if (this.#isClosed) return;
    if (!routine.has(input.type)) this.#setPace(input);
    if (this.#due !== undefined || this.#state.active !== this.#state.seen) this.#awaitActivation();
  }

  #setPace({ type, now }: ChainInput): void {
    const { readLeaseUntil, timing, active, seen, replica, waiting, leaseTimes } = this.#state;
    const mayRead = replica.isCurrent || readLeaseUntil - now > timing.readLeaseMs / 2;
    // Keepalives and expiries wait for ticks (R25, R26).
    const leasesWait = waiting.leases.length > 0 || leaseTimes.isExpiryNear;
    const isSafe = active === seen && mayRead && !leasesWait;
    if (type === 'LeasesAsked' && isSafe) return;
    const before = this.everyMs;
    const isCalm = type === 'Ticked' && isSafe && !this.#vitals.isStrained;
    this.#calmTicks = isCalm ? this.#calmTicks + 1 : 0;
    if (this.everyMs === before) return;
    this.#stop();
    this.#stop = every(this.#clock, this.everyMs, this.#tick);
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
