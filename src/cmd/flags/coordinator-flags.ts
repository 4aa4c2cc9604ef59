import type { TimingFlags } from './options.js';
import type { TelemetryFlags } from './telemetry-flags.js';
import type { TlsFlags } from './tls-flags.js';

export interface CoordinatorFlags extends TimingFlags, TelemetryFlags, TlsFlags {
  readonly id: string;
  readonly listen: string;
  /** One more address for HTTP. */
  readonly http?: string;
  readonly dataDir: string;
  /** `initialCluster`: the founders of the group, by id. `join`: addresses of a running group that this coordinator joins. */
  readonly initialCluster?: ReadonlyMap<string, string>;
  readonly join?: readonly string[];
  readonly advertise?: string;
  readonly snapshotEntries: number;
  readonly keptEntries: number;
}
