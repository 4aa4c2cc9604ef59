import type {
  ChainStatusResponse,
  Member,
  NodeStatus,
  NodeVitals,
} from '../../gen/keychaindb/v1/coordinator.js';
import { kindOf, roleOf } from '../../model/view.js';
import { stateName } from '../../telemetry/view-spans.js';
import type { Participant } from './participants.js';

/*
 * The fields of a node in the status report. Each row has its sentence for the reference, and its value; `NodeRow` follows from them.
 * A new figure of a node goes into `NodeVitals`, which travels whole.
 */

interface Known {
  readonly member: Member;
  /** Undefined: the node was not heard. */
  readonly heard: NodeStatus | undefined;
  readonly vitals: NodeVitals | undefined;
  readonly chain: ChainStatusResponse;
}

interface Field<Value> {
  readonly meaning: string;
  readonly of: (known: Known) => Value;
}

function field<Value>(meaning: string, of: (known: Known) => Value): Field<Value> {
  return { meaning, of };
}

/** JSON has no 64-bit numbers. */
function long(value: number | undefined): string | null {
  return value === undefined ? null : String(value);
}

/** The time comes from another machine's clock, and may be no date. */
export function timeText(wallMs = 0): string | null {
  return wallMs === 0 ? null : new Date(wallMs).toJSON();
}

export const nodeFields = {
  id: field('The id of the node.', ({ member }) => member.id),
  address: field('Its peer address.', ({ member }) => member.address),
  state: field('Its state in the view.', ({ member }) => stateName(member.state)),
  role: field(
    '`head`, `middle`, `tail`, `only`, `joining`, `replica`, or empty.',
    (known): string => roleOf(known.member, { members: known.chain.view?.members ?? [] }),
  ),
  kind: field('`full`, `replica` or `learner`.', ({ member }) => kindOf(member)),
  drained: field('An operator has drained this process.', ({ member }) => member.drained),
  spare: field('It serves only while the chain lacks its length.', ({ member }) => member.spare),
  surplus: field(
    "It is a full member for which the chain's length has no room. It keeps its vote.",
    ({ member }) => member.surplus === true,
  ),
  zone: field('Its zone, or empty.', ({ member }) => member.zone ?? ''),
  note: field('Why it is not admitted to the chain, or empty.', ({ member }) => member.note),
  replica: field(
    'For a node that follows the log outside the chain: its `source`, and whether it is `current`.',
    ({ heard }) => heard?.replica ?? null,
  ),
  incarnation: field('The number of its start.', ({ member }) => String(member.incarnation)),
  since: field('When it got its state, or empty.', ({ member }) => timeText(member.since) ?? ''),
  revision: field('The revision of its committed data.', ({ heard }) => long(heard?.revision)),
  index: field('The log index of its newest entry.', ({ heard }) => long(heard?.index)),
  watermark: field('That of its newest committed entry.', ({ heard }) => long(heard?.watermark)),
  lag: field('The committed entries that it lacks.', ({ heard }) => heard?.lag ?? null),
  stagedKeys: field(
    'The keys with an uncommitted write.',
    ({ heard }) => heard?.stagedKeys ?? null,
  ),
  readLeaseMs: field('What is left of its read lease.', ({ heard }) => heard?.readLeaseMs ?? null),
  activeEpoch: field('The epoch in which it takes part.', ({ heard }) => long(heard?.activeEpoch)),
  silentMs: field('The time since its last heartbeat.', ({ heard }) => heard?.silentMs ?? null),
  silentPeers: field('The peers that it does not hear.', ({ heard }) => heard?.silentPeers ?? []),
  damage: field('The damage that it has found, or empty.', ({ heard }) => heard?.damage ?? ''),
  outlier: field(
    'The member whose state differs from all others. It is empty if `damage` is about its own store.',
    ({ heard }) => heard?.outlier ?? '',
  ),
  checkedAt: field('When its whole store last passed a check.', ({ heard }) =>
    timeText(heard?.store?.checkedAt),
  ),
  comparedIndex: field(
    "Its whole state was equal to a neighbour's at this log index or later ones. 0: it was not compared yet.",
    ({ heard }) => long(heard?.comparedIndex),
  ),
  diskFreeBytes: field("The free space of its data directory's file system.", ({ vitals }) =>
    vitals?.diskTotalBytes ? vitals.diskFreeBytes : null,
  ),
  diskTotalBytes: field(
    'The size of that file system.',
    ({ vitals }) => vitals?.diskTotalBytes || null,
  ),
  storeBytes: field("The size of its store's files.", ({ vitals }) => vitals?.storeBytes ?? null),
  syncMs: field('The median time of its latest syncs.', ({ vitals }) =>
    vitals?.syncMs ? Math.round(100 * vitals.syncMs) / 100 : null,
  ),
  uptimeMs: field('The time since its process started.', ({ vitals }) => vitals?.uptimeMs ?? null),
  residentBytes: field('The memory of its process.', ({ vitals }) => vitals?.residentBytes || null),
  engine: field('`RocksDB` or `LevelDB`.', ({ vitals }) => vitals?.engine ?? null),
  quarantined: field(
    'The former stores in its data directory, each with `dir reason at bytes clusterId lineage mayHoldLostWrites`. `at` is in milliseconds since 1970.',
    ({ vitals }) => vitals?.life?.copies ?? [],
  ),
  transferShare: field(
    'How much of a state transfer it has stored, from 0 to 1.',
    ({ vitals }) => vitals?.transferShare ?? null,
  ),
  catchUpLeftMs: field(
    'The time that the state transfer, or else the log that it lacks, will still take.',
    ({ vitals }) => vitals?.catchUpLeftMs ?? null,
  ),
  slow: field(
    'If it is slower than its peers: `cause delayMs othersMs probationSeconds`.',
    ({ chain, member }) => chain.nodes.find(({ id }) => id === member.id)?.slow ?? null,
  ),
  version: field('Its release, or empty.', ({ heard }) => heard?.version ?? ''),
};

type Fields = typeof nodeFields;

export type NodeRow = { readonly [Name in keyof Fields]: ReturnType<Fields[Name]['of']> };

export function nodeRow({ member, heard }: Participant, chain: ChainStatusResponse): NodeRow {
  const known = { member, heard, vitals: heard?.vitals, chain };
  return Object.fromEntries(
    Object.entries(nodeFields).map(([name, { of }]) => [name, of(known)]),
  ) as NodeRow;
}
