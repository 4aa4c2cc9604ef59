import type { SeededRandom } from '../base/seeded-random.js';

/*
 * Links that fail in part, as TCP shows them: a lost packet is sent again after ever longer pauses, and holds up the rest of its stream.
 * Neither end is told.
 */

export interface LinkFault {
  /** Does it hit the packets from this machine to that one? */
  hits(from: string, to: string): boolean;
  /** Is a message of this size lost so many milliseconds after the fault has begun? */
  drops?(afterMs: number, bytes: number): boolean;
  /** Of each direction of each link. */
  readonly bytesPerMs?: number;
}

export interface Ends {
  readonly victim: string;
  /** The other end, for the faults of a single link. */
  readonly peer: string;
}

const allOf =
  ({ victim }: Ends): LinkFault['hits'] =>
  (from, to) =>
    from === victim || to === victim;
const always = (): boolean => true;

export const linkFaults = {
  cut: ({ victim, peer }) => ({
    hits: (...ends) => ends.includes(victim) && ends.includes(peer),
    drops: always,
  }),
  'one-way cut': ({ victim }, random) => {
    const isDeaf = random.chance(0.5);
    return { hits: (from, to) => victim === (isDeaf ? to : from), drops: always };
  },
  'small MTU': (ends) => ({ hits: allOf(ends), drops: (_, bytes) => bytes > 1_400 }),
  flapping: (ends, random) => {
    const rhythmMs = random.pick([500, 1_000, 3_000, 5_000]);
    return { hits: allOf(ends), drops: (afterMs) => afterMs % (2 * rhythmMs) < rhythmMs };
  },
  loss: (ends, random) => {
    const share = random.pick([0.01, 0.05, 0.1, 0.2]);
    return { hits: allOf(ends), drops: () => random.chance(share) };
  },
  'thin link': (ends, random) => ({ hits: allOf(ends), bytesPerMs: random.pick([30, 125, 1_000]) }),
} satisfies Record<string, (ends: Ends, random: SeededRandom) => LinkFault>;

export type LinkFaultKind = keyof typeof linkFaults;
export const linkFaultKinds = Object.keys(linkFaults) as LinkFaultKind[];

/** Linux sends a lost packet again after at least so many milliseconds. */
export const retransmissionMs = 200;
/** A thin link's queue holds this many milliseconds. A longer backlog waits in the sender, and holds up only its own stream. */
const queueMs = 100;

interface Running extends LinkFault {
  readonly since: number;
  readonly until: number;
  /** By direction: when the link has sent all that it was given. */
  readonly freeAt: Map<string, number>;
}

export class LinkFaults {
  #running: readonly Running[] = [];

  begin(fault: LinkFault, now: number, forMs: number): void {
    this.#running = [
      ...this.#running,
      { ...fault, since: now, until: now + forMs, freeAt: new Map() },
    ];
  }

  clear(): void {
    this.#running = [];
  }

  isAny(now: number): boolean {
    return this.#running.some(({ until }) => now < until);
  }

  isThin(from: string, to: string, now: number): boolean {
    return this.#running.some(
      (f) => f.bytesPerMs !== undefined && now < f.until && f.hits(from, to),
    );
  }

  /** @param streamMs for how long earlier messages of the same stream are still under way */
  delayMs(from: string, to: string, now: number, message?: unknown, streamMs = 0): number {
    let delayMs = 0;
    for (const { hits, drops, bytesPerMs, since, until, freeAt } of this.#running) {
      if (now >= until || from === to || !hits(from, to)) continue;
      const bytes = sizeOf(message);
      for (
        let ms = retransmissionMs;
        now + delayMs < until && drops?.(now + delayMs - since, bytes);
        ms *= 2
      )
        delayMs += ms;
      if (bytesPerMs === undefined) continue;
      const waitMs = Math.min(queueMs, Math.max(0, (freeAt.get(`${from}>${to}`) ?? 0) - now));
      freeAt.set(`${from}>${to}`, now + waitMs + bytes / bytesPerMs);
      delayMs += Math.min(Math.max(waitMs, streamMs) + bytes / bytesPerMs, until - now);
    }
    return delayMs;
  }
}

/** About the size in protobuf. The simulated network encodes nothing. */
function sizeOf(value: unknown): number {
  if (!value) return 0;
  if (value instanceof Uint8Array || typeof value === 'string') return 2 + value.length;
  if (typeof value !== 'object') return 4;
  return Object.values(value).reduce<number>((sum, each) => sum + sizeOf(each), 2);
}
