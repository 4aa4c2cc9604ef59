import type { Clock } from '../base/clock.js';
import type { ProcessUsage } from '../base/process-usage.js';
import type { NodeSettings } from '../base/settings.js';
import type { Timing } from '../base/timing.js';
import type { EventLog } from '../log/event-log.js';
import type { Records } from '../log/records.js';
import type { ClusterClock } from './cluster-clock.js';
import type { ChainInput, WipeCause } from './protocol/inputs.js';
import type { NodeState } from './protocol/state.js';
import type { CompactionOptions } from './store/compaction.js';
import type { VersionStore } from './store/version-store.js';
import type { NodeTelemetry } from './telemetry/tracing.js';

/** The options that several parts of a node need. */
export interface SharedOptions {
  readonly clock: Clock;
  readonly timing: Timing;
  readonly settings: NodeSettings;
  readonly log: EventLog;
  readonly records: Records;
  readonly usage?: ProcessUsage | undefined;
  /** Called with messages for the operator, e.g. that this node isn't a member. */
  readonly notice?: (text: string) => void;
}

/** Why an incarnation is over; `wipe`: the next one starts with an empty store. */
export interface Removal {
  readonly wipe: boolean;
  readonly why: string;
  /** The next incarnation must be higher than this number, too. */
  readonly above: number;
  readonly cause?: WipeCause | undefined;
}

/** What the parts of one incarnation share, and their way to its loop. A part must not call the loop from its constructor. */
export interface NodeContext {
  readonly state: NodeState;
  readonly clock: Clock;
  readonly clusterClock: ClusterClock;
  readonly log: EventLog;
  readonly records: Records;
  readonly versions: VersionStore;
  readonly telemetry: NodeTelemetry;
  /** The bounds of the log, and the throttle of background work. */
  readonly pace: CompactionOptions;
  readonly notice: ((text: string) => void) | undefined;
  /** Monotonic milliseconds. */
  readonly now: () => number;
  readonly give: (input: ChainInput) => void;
  /** Runs work that belongs to the loop: an error ends the loop. */
  readonly guarded: (work: () => void) => void;
  /** The loop takes no inputs any more. */
  readonly isClosed: () => boolean;
  /** Asks the server to replace this incarnation. */
  readonly remove: (removal: Removal) => void;
}
