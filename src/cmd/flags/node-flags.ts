import type {
  CacheFlags,
  CompactionFlags,
  CompareFlags,
  LimitFlags,
  TimingFlags,
  TokenFlags,
} from './options.js';
import type { TelemetryFlags } from './telemetry-flags.js';
import type { TlsFlags } from './tls-flags.js';

export interface NodeFlags
  extends TimingFlags,
    LimitFlags,
    CacheFlags,
    TokenFlags,
    CompactionFlags,
    CompareFlags,
    TelemetryFlags,
    TlsFlags {
  readonly id: string;
  readonly listen: string;
  readonly advertise?: string;
  /** One more address for HTTP. */
  readonly http?: string;
  readonly dataDir: string;
  readonly coordinators: readonly string[];
  readonly join: boolean;
}
