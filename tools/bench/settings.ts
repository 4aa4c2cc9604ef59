/** The flags of a run; README.md explains them. */
export interface Settings {
  readonly rounds: number;
  /** Of each run of a load. */
  readonly seconds: number;
  /** Seconds of a load before it is measured. */
  readonly warmUp: number;
  /** Sizes of the store, ascending. Undefined: those of the part. */
  readonly keys: readonly number[] | undefined;
  /** Of a value, in the parts `speed`, `perf` and `large`. Undefined: that of the part. */
  readonly bytes: number | undefined;
  /** Replaces the number in the name of each row of `speed` and `perf`. */
  readonly inFlight: number | undefined;
  /** The limit of each server in the row `life`. */
  readonly memoryMib: number;
  /** Keys in each transaction of a fill; 1: plain puts. */
  readonly batch: number;
  /** Undefined: all rows. */
  readonly rows: readonly string[] | undefined;
  /** Size of the workload of Kubernetes. */
  readonly pods: number;
  readonly workers: number;
  /** Another built checkout, in place of etcd. */
  readonly beside: string | undefined;
  /** The part `speed` loads both builds at the same time. */
  readonly together: boolean;
  /** Of our chain in the part `network`. Undefined: all servers are in it. */
  readonly length: number | undefined;
  /** The servers of the part `network` take these in turn. Undefined: they have none. */
  readonly zones: readonly string[] | undefined;
  /** Part of one CPU that each server gets in the part `scaling`. */
  readonly share: number;
  /** The factor for the intervals of capped servers and of their writer. */
  readonly stretch: number;
  /** Megabytes of values in the row `standby`, and in the large store of `compare`. */
  readonly dataMb: number;
  /** Directory in which the part `profile` leaves V8's profiles. */
  readonly profiles: string | undefined;
}

/** A word of `--rows` names a row, or a family of rows: `put` stands for `put:1` and `put:128`, `etcd` for `etcd-3`. */
export function fits(name: string, word: string): boolean {
  return name === word || name.startsWith(`${word}-`) || name.startsWith(`${word}:`);
}

export function chosen<Name extends string>(
  names: readonly Name[],
  rows: Settings['rows'],
): readonly Name[] {
  return names.filter((name) => rows?.some((word) => fits(name, word)) ?? true);
}
