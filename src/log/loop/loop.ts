import { merge, type Observable, Subject } from 'rxjs';
import { assert } from '../../base/assert.js';
import { type Kind, type OfKind, type Subscribers, tell } from './subscribers.js';

/** What a core decides about one input: facts that have happened, and things to do once the facts are stored. */
export interface Decision<Event, Effect> {
  readonly events: readonly Event[];
  readonly effects: readonly Effect[];
}

/** Where a loop stores its events. */
export interface EventStore<Event, Effect> {
  /** Hands an event to the log. True: the effects of its step wait until the event is on the disk. */
  store(event: Event): boolean;
  /** Resolves when everything that was handed to the log is on the disk. */
  settled(): Promise<void>;
  /** Must this effect not overtake effects of earlier steps that still wait for the disk? */
  keepsOrder(effect: Effect): boolean;
}

export interface LoopOptions<Input, Event extends Kind, Effect extends Kind> {
  /** The pure core: decides one input, and applies each event to its state at once. */
  readonly step: (input: Input) => Decision<Event, Effect>;
  /** Absent: the state is lost when the process ends. */
  readonly log?: EventStore<Event, Effect>;
  /** Performs the effects. */
  readonly effects: Subscribers<Effect>;
  /** Called at the end of each turn. */
  readonly turned?: (input: Input) => void;
  /** Called once, with the first error of a turn. The loop takes no inputs any more. */
  readonly fatal: (error: unknown) => void;
}

/**
 * The loop of every process that decides something, one input at a time: step → store the events → run their pipelines → release the
 * effects. If an event has to be on the disk first, the effects of its step wait for the disk.
 */
export class Loop<Input, Event extends Kind, Effect extends Kind> {
  readonly #options: LoopOptions<Input, Event, Effect>;
  /** The events of each kind that has a follower. */
  readonly #byKind = new Map<string, Subject<Event>>();
  #input: Input | undefined;
  /** Inputs that came while another one was being decided. */
  readonly #waiting: Input[] = [];
  #isBusy = false;
  /** All events; made for their first follower, so that a process without one pays nothing. */
  #events: Subject<Event> | undefined;
  /** Pending while effects of earlier steps wait for the disk. */
  #withheld: Promise<void> | undefined;
  #isClosed = false;
  #hasFailed = false;

  constructor(options: LoopOptions<Input, Event, Effect>) {
    this.#options = options;
  }

  /** Every event, after it was applied and handed to the log. */
  get events$(): Observable<Event> {
    this.#events ??= new Subject<Event>();
    if (this.#isClosed) this.#events.complete();
    return this.#events;
  }

  /** The events of some kinds, after each was applied and handed to the log. Events of other kinds cost the subscriber nothing. */
  eventsOf<Type extends Event['type']>(...types: readonly Type[]): Observable<OfKind<Event, Type>> {
    const subjects = types.map((type) => {
      const subject = this.#byKind.get(type) ?? new Subject<Event>();
      this.#byKind.set(type, subject);
      return subject as Observable<Event> as Observable<OfKind<Event, Type>>;
    });
    return subjects.length === 1 && subjects[0] !== undefined ? subjects[0] : merge(...subjects);
  }

  /** The input that has caused the present event. */
  get input(): Input {
    assert(this.#input !== undefined, 'only a follower of an event asks for its input');
    return this.#input;
  }

  /**
   * Runs pipelines as a part of each turn, in this order. An error in one of them ends the loop before any effect of the turn leaves. So a
   * pipeline does its work in `tap`: RxJS would report the error of a subscriber only later.
   */
  follow(pipelines: readonly Observable<unknown>[]): void {
    for (const pipeline of pipelines)
      pipeline.subscribe({ error: (error: unknown) => this.#fail(error) });
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** The loop runs, and no input is being decided or waits: the state may be read from outside. */
  get isIdle(): boolean {
    return !this.#isClosed && !this.#isBusy;
  }

  give(input: Input): void {
    if (this.#isClosed) return;
    if (this.#isBusy) {
      this.#waiting.push(input);
      return;
    }
    this.#isBusy = true;
    try {
      for (let next: Input | undefined = input; next !== undefined; next = this.#waiting.shift()) {
        if (!this.#isClosed) this.#turn(next);
      }
    } catch (error) {
      this.#fail(error);
    }
    this.#isBusy = false;
  }

  /** Runs work that belongs to the loop: an error ends the loop. */
  guarded(work: () => void): void {
    if (this.#isClosed) return;
    try {
      work();
    } catch (error) {
      this.#fail(error);
    }
  }

  #fail(error: unknown): void {
    if (this.#hasFailed) return;
    this.#hasFailed = true;
    this.#isClosed = true;
    this.#options.fatal(error);
  }

  /** Performs effects now. */
  release(effects: readonly Effect[]): void {
    for (const effect of effects) {
      if (this.#isClosed) return;
      tell(this.#options.effects, effect);
    }
  }

  /** Takes no inputs and releases no effects any more. */
  close(): void {
    this.#isClosed = true;
    this.#events?.complete();
  }

  #turn(input: Input): void {
    const { step, log, turned } = this.#options;
    const { events, effects } = step(input);
    let mustSync = false;
    this.#input = input;
    for (const event of events) {
      if (log?.store(event) === true) mustSync = true;
      this.#byKind.get(event.type)?.next(event);
      if (this.#hasFailed) return;
      this.#events?.next(event);
    }
    this.#input = undefined;
    if (log !== undefined && mustSync) this.#withhold(log.settled(), effects);
    else if (log !== undefined && this.#withheld !== undefined) this.#followUp(log, effects);
    else this.release(effects);
    turned?.(input);
  }

  /** Effects of earlier steps still wait for the disk. */
  #followUp(log: EventStore<Event, Effect>, effects: readonly Effect[]): void {
    this.release(effects.filter((effect) => !log.keepsOrder(effect)));
    const later = effects.filter((effect) => log.keepsOrder(effect));
    if (later.length > 0) this.#withhold(Promise.resolve(), later);
  }

  #withhold(synced: Promise<void>, effects: readonly Effect[]): void {
    const withheld = Promise.all([this.#withheld, synced]).then(() => {
      if (this.#withheld === withheld) this.#withheld = undefined;
      this.guarded(() => this.release(effects));
    });
    this.#withheld = withheld;
  }
}

/** The part of a loop that pipelines are made from. */
export type Events<Input, Event extends Kind> = Pick<
  Loop<Input, Event, never>,
  'eventsOf' | 'input'
>;
