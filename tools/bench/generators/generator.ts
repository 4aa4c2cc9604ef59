/** The results of one run, as the generator saw them. */
export interface Generated {
  /** From its first request to its end. */
  readonly seconds: number;
  /** CPU of the generator itself, milliseconds. */
  readonly cpuMs: number;
  /** Answers that the generator took for good ones. A generator that knows only HTTP counts gRPC errors too. */
  readonly answered: number;
  readonly failed: number;
  /** Operations that took several answers each, and were whole. */
  readonly operations?: number;
  readonly latency?: Latency;
  /** Reads and writes apart, if the generator tells them apart. */
  readonly readLatency?: Latency;
  readonly writeLatency?: Latency;
  readonly reads?: number;
  readonly writes?: number;
}

/** Milliseconds. */
export interface Latency {
  readonly count: number;
  readonly mean: number;
  readonly p50: number;
  readonly p90: number;
  readonly p99: number;
  readonly p999: number;
  readonly max: number;
}

/** A time as h2load and wrk print it, in seconds. */
export function secondsOf(number = '', unit = 's'): number {
  const perSecond = { us: 1e6, ms: 1e3, s: 1, m: 1 / 60 }[unit] ?? Number.NaN;
  return Number(number) / perSecond;
}

/** Seconds as h2load and wrk accept them: whole numbers, at least 1. */
export function wholeSeconds(seconds: number): string {
  return `${Math.max(1, Math.ceil(seconds))}`;
}

/** Spreads a total over `parts` as evenly as possible, at least 1 for each. */
export function spread(total: number, parts: number): readonly number[] {
  return Array.from({ length: parts }, (_, i) =>
    Math.max(1, Math.floor(total / parts) + (i < total % parts ? 1 : 0)),
  );
}

/** Adds up the results of generators that ran at the same time. */
export function together(all: readonly Generated[]): Generated {
  const sum = (of: (one: Generated) => number): number => all.reduce((s, one) => s + of(one), 0);
  return {
    seconds: Math.max(...all.map(({ seconds }) => seconds)),
    cpuMs: sum(({ cpuMs }) => cpuMs),
    answered: sum(({ answered }) => answered),
    failed: sum(({ failed }) => failed),
  };
}
