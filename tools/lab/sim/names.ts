import type { Resolve } from '../../../src/rpc/address-book.js';
import type { SimProcess } from './process.js';
import type { Schedule } from './schedule.js';

/*
 * The names of the simulated network (N6). Processes listen at NAME:PORT. Each name has one IP address, at first the name itself. A
 * process that dials gets an IP address from the name server, and reaches whichever name has that address now.
 */

/** What the name server does to one machine. */
export interface NameFault {
  readonly at: string;
  /** Simulated milliseconds. */
  readonly until: number;
  /** By name, the IP addresses that a cache still has. */
  readonly stale?: ReadonlyMap<string, string>;
  /** Each lookup takes so many milliseconds. */
  readonly lookupMs?: number;
  readonly fails?: boolean;
}

export class Names {
  readonly #schedule: Schedule;
  readonly #ips = new Map<string, string>();
  #faults: readonly NameFault[] = [];
  #given = 0;

  constructor(schedule: Schedule) {
    this.#schedule = schedule;
  }

  ipOf(name: string): string {
    return this.#ips.get(name) ?? name;
  }

  /** The name that has this IP address now; undefined: no machine has it. */
  nameAt(ip: string): string | undefined {
    const [name] = [...this.#ips].find(([, each]) => each === ip) ?? [];
    return name ?? (this.#ips.has(ip) || ip.startsWith('ip-') ? undefined : ip);
  }

  /** Each name gets the address of the next one, and a single name an unused one. Their machines must be down. Returns the old addresses. */
  move(names: readonly string[]): ReadonlyMap<string, string> {
    const old = names.map((name) => [name, this.ipOf(name)] as const);
    this.#given += 1;
    for (const [at, name] of names.entries()) {
      const next = names.length > 1 ? old[(at + 1) % names.length] : undefined;
      this.#ips.set(name, next?.[1] ?? `ip-${this.#given}`);
    }
    return new Map(old);
  }

  begin(fault: NameFault): void {
    this.#faults = [...this.#faults, fault];
  }

  heal(): void {
    this.#faults = [];
  }

  /** May a fault keep any machine from dialing another one? */
  get isImpaired(): boolean {
    return this.#faults.some(({ until }) => this.#schedule.now < until);
  }

  resolverOf(process: SimProcess): Resolve {
    return (name) => {
      const { now } = this.#schedule;
      const faults = this.#faults.filter(({ at, until }) => at === process.name && now < until);
      const ip = faults.flatMap(({ stale }) => stale?.get(name) ?? [])[0] ?? this.ipOf(name);
      const lookupMs = Math.max(0, ...faults.map((fault) => fault.lookupMs ?? 0));
      return new Promise((resolve, reject) => {
        const answer = (): void =>
          faults.some(({ fails }) => fails) ? reject(new Error(`no ${name}`)) : resolve([ip]);
        if (lookupMs === 0) answer();
        else process.after(lookupMs, answer);
      });
    };
  }
}
