import type {
  CoordinatorPush,
  NodeHeartbeat,
  RegistryCommand,
  View,
} from '../../gen/keychaindb/v1/coordinator.js';
import type { ProbeAnswer } from '../../wire/probe.js';
import type { RegistryState } from '../registry/registry-state.js';
import type { Probed } from './probes.js';
import type { PrepareLevel } from './record-level.js';

/** What the log of the coordinators says at the moment of a decision. */
export interface Known {
  readonly registry: RegistryState;
  /** This coordinator leads, and has applied every entry of earlier leaders. */
  readonly isLeader: boolean;
  /** The address of this coordinator. A node at the same address runs in the same process. */
  readonly address?: string | undefined;
  /** Does this coordinator know which entries are committed? */
  readonly isInformed: boolean;
  /** The newest group of coordinators, committed or not. */
  readonly coordinators: readonly { readonly id: string; readonly address: string }[];
  /** Addresses of the committed group. Few steps ask for them. */
  addresses(): readonly string[];
}

/** `now`: milliseconds on a clock that stops while this process is paused (src/base/awake-clock.ts). */
export type CoordinatorInput = { readonly now: number } & (
  | {
      readonly type: 'Ticked';
      /** Milliseconds by which the timers of this coordinator are late. */
      readonly lateMs: number;
      /** The share of real time that `now` counts at least. */
      readonly awakeShare: number;
    }
  /** This process was paused. Messages that arrived meanwhile are read first; then it is awake. */
  | { readonly type: 'Slept' }
  | { readonly type: 'Woken' }
  /** The heartbeat streams of nodes, by number. */
  | { readonly type: 'StreamOpened'; readonly stream: number }
  | { readonly type: 'BeatReceived'; readonly stream: number; readonly beat: NodeHeartbeat }
  /** This coordinator closes the stream, because the node does not take its messages. This says nothing about the node's process. */
  | { readonly type: 'StreamOverrun'; readonly stream: number }
  | { readonly type: 'StreamClosed'; readonly stream: number }
  | { readonly type: 'ViewApplied'; readonly view: View }
  /** An operator has added this member, perhaps one that was a member already. */
  | { readonly type: 'MemberAdded'; readonly id: string }
  | { readonly type: 'GroupChanged' }
  | { readonly type: 'LeadershipChanged' }
  | {
      readonly type: 'ProbeAnswered';
      readonly probed: Probed;
      readonly beganAt: number;
      readonly answer: ProbeAnswer;
    }
  | { readonly type: 'RecordsPrepared'; readonly group: string; readonly isPrepared: boolean }
  /** The log has decided on the command that this coordinator proposed. `isDone`: the command changed something. */
  | { readonly type: 'CommandDecided'; readonly isDone: boolean }
);

export type CoordinatorEffect =
  | { readonly type: 'propose'; readonly command: RegistryCommand }
  /** The cluster gets its id, which is random. */
  | { readonly type: 'createCluster' }
  /** Sends a message to a node. */
  | { readonly type: 'push'; readonly stream: number; readonly push: CoordinatorPush }
  /** Asks the kernel at the address of a member whether the process is there. */
  | { readonly type: 'probe'; readonly probed: Probed }
  /** Another coordinator should lead. */
  | { readonly type: 'handOver' }
  | PrepareLevel;
