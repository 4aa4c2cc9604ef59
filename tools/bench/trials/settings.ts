/** The settings of a run. */
export interface Settings {
  /** Times that each contender runs; medians are printed. */
  readonly rounds: number;
  /** Rounds before the measured ones, so that code is compiled; for etcd's Go client, seconds. */
  readonly warmUps: number;
  /** Duration of each trial. */
  readonly seconds: number;
  /** Total over all addresses of a door. */
  readonly connections: number;
  /** Calls in flight on each connection. */
  readonly streams: number;
  readonly valueBytes: number;
  readonly keys: number;
  /** Worker processes of our proxy. */
  readonly workers: number;
  /** The Node that runs our processes, the floor and our generator. */
  readonly node: string;
  /** Part of one CPU that each server gets in the part `scaling`. */
  readonly share: number;
  /** Megabytes of values in the measurement `standby`. */
  readonly dataMb: number;
  /** Measurements of the part `scaling`; undefined: all. */
  readonly only: readonly string[] | undefined;
  /** File for the chart of the part `scaling`; undefined: none is drawn. */
  readonly chart: string | undefined;
  /** Watches, and leases, that are open at once. */
  readonly watchers: number;
  readonly leases: number;
  readonly growthKeys: number;
  /** Of etcd's Go client, e.g. `put:128`; undefined: all. */
  readonly loads: readonly string[] | undefined;
  /** Folder in which the part `profile` leaves V8's profiles; undefined: they are removed. */
  readonly profiles: string | undefined;
  /** Aborts when the run is interrupted. */
  readonly signal: AbortSignal;
  readonly say: (text: string) => void;
}
