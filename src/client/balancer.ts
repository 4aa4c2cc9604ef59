import { runMs, runReads, trialMsFirst, trialMsLongest } from './limits.js';

/** Added to every latency, in milliseconds: smaller differences are noise. */
const latencyMsFloor = 1;
/** Share of a new sample in the smoothed latency. */
const smoothing = 1 / 8;

/** What a client has seen of the reads at one server. Pure: all times are arguments, in milliseconds. */
export class Score {
  /** Smoothed. Undefined until the server answers, and again after each failure. */
  #latencyMs: number | undefined;
  #inFlight = 0;
  /** Since when reads have waited here without any answer. */
  #silentSince = 0;
  #answeredAt = Number.NEGATIVE_INFINITY;
  #trialMs = trialMsFirst;
  #trialAt = Number.NEGATIVE_INFINITY;

  get isUp(): boolean {
    return this.#latencyMs !== undefined;
  }

  /** When the server is due for a trial. Each answer postpones it. */
  get trialAt(): number {
    return this.#trialAt;
  }

  /** Falls with the square of the latency: a server 100 ms away gets one run in thousands, and so stays out of the p99. */
  weight(now: number): number {
    if (this.#latencyMs === undefined) return 0;
    const silentMs = this.#inFlight > 0 ? now - this.#silentSince : 0;
    const latencyMs = Math.max(this.#latencyMs, silentMs) + latencyMsFloor;
    return 1 / (latencyMs ** 2 * (1 + this.#inFlight / runReads));
  }

  sent(now: number): void {
    if (this.#inFlight === 0) this.#silentSince = now;
    this.#inFlight += 1;
  }

  /** Once for each `sent`, however the read ended. */
  ended(): void {
    this.#inFlight -= 1;
  }

  answered(sentAt: number, now: number): void {
    const sampleMs = now - sentAt;
    // An old latency is dropped: with one trial a second, smoothing would keep a recovered server unused for long.
    const known = now - this.#answeredAt < trialMsFirst ? this.#latencyMs : undefined;
    this.#latencyMs = known === undefined ? sampleMs : known + (sampleMs - known) * smoothing;
    this.#answeredAt = now;
    this.#silentSince = now;
    this.#trialMs = trialMsFirst;
    this.#trialAt = now + trialMsFirst;
  }

  failed(): void {
    this.#latencyMs = undefined;
  }

  /** A trial begins. Without an answer, the pause before the next one doubles. */
  tried(now: number): void {
    this.#trialAt = now + this.#trialMs;
    this.#trialMs = Math.min(this.#trialMs * 2, trialMsLongest);
  }
}

/** Chooses the server for each read. Reads go to one server in runs, so that they share messages. */
export class Balancer<Server extends { readonly score: Score }> {
  servers: readonly Server[] = [];
  readonly #draw: () => number;
  #run: Server | undefined;
  #readsLeft = 0;
  #runEndsAt = 0;

  /** @param draw a random number from 0 to 1 */
  constructor(draw: () => number) {
    this.#draw = draw;
  }

  /** Undefined: no server is known to answer. */
  choose(now: number): Server | undefined {
    if (this.#readsLeft === 0 || now >= this.#runEndsAt || this.#run?.score.isUp !== true) {
      const up = this.servers.filter(({ score }) => score.isUp);
      let rest = this.#draw() * up.reduce((sum, { score }) => sum + score.weight(now), 0);
      this.#run =
        up.find(({ score }) => {
          rest -= score.weight(now);
          return rest < 0;
        }) ?? up.at(-1);
      this.#readsLeft = runReads;
      this.#runEndsAt = now + runMs;
    }
    this.#readsLeft -= 1;
    return this.#run;
  }

  /** Returns the server with the most overdue trial, and counts that trial as begun. */
  nextTrial(now: number): Server | undefined {
    let due: Server | undefined;
    for (const server of this.servers) {
      if (server.score.trialAt < (due?.score.trialAt ?? now)) due = server;
    }
    due?.score.tried(now);
    return due;
  }
}
