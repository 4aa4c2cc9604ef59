/**
 * Only `unhealthy` fails `keychaindb status`. A `warning` is listed among the problems, but leaves the cluster healthy: a rolling
 * restart waits for health after each server, and may be the remedy. `advice` has a list of its own.
 */
export type Severity = 'unhealthy' | 'warning' | 'advice';

export interface ProblemRow {
  readonly severity: Severity;
  /** Replaces `severity` for a problem that concerns no member. */
  readonly severityWithoutId?: Severity;
  /** The Prometheus alert for the same condition. */
  readonly alert?: string;
  /** Markdown. `npm run docs` writes it to docs/status.md. */
  readonly meaning: string;
}

const rows = {
  'no-leader': {
    severity: 'unhealthy',
    alert: 'NoLeader',
    meaning: 'The coordinators have no leader, so the chain cannot change.',
  },
  'coordinator-silent': {
    severity: 'unhealthy',
    alert: 'ProcessDown',
    meaning: 'A coordinator does not respond.',
  },
  'coordinator-learning': {
    severity: 'unhealthy',
    meaning: 'A new coordinator is catching up, and has no vote yet.',
  },
  'coordinator-behind': { severity: 'unhealthy', meaning: 'A coordinator is catching up.' },
  'coordinator-copied': {
    severity: 'unhealthy',
    meaning: "A second process runs on a copy of a coordinator's data directory.",
  },
  'coordinators-few': {
    severity: 'unhealthy',
    meaning: 'Fewer than three coordinators vote, so one failure loses the quorum.',
  },
  'no-chain': {
    severity: 'unhealthy',
    alert: 'NoServingNode',
    meaning: 'The chain has no members.',
  },
  'chain-short': {
    severity: 'unhealthy',
    meaning: 'Fewer members serve than `chain length` asks for.',
  },
  'view-short': {
    severity: 'unhealthy',
    alert: 'ViewShort',
    meaning:
      'Fewer members serve than the [minimum of copies](membership.md#the-minimum-of-copies), so writes and strong reads wait.',
  },
  'one-copy': {
    severity: 'unhealthy',
    alert: 'OneCopy',
    meaning:
      'With `chain min-copies 1`, a [witness](regions.md#two-servers-and-a-witness) lets one server take writes alone, so they have one copy.',
  },
  'last-serving': {
    severity: 'unhealthy',
    alert: 'NoServingNode',
    meaning: '[No serving node is left](recovery.md#when-no-serving-node-comes-back).',
  },
  'node-silent': {
    severity: 'unhealthy',
    alert: 'ProcessDown',
    meaning: 'A server or node does not respond.',
  },
  'node-waiting': {
    severity: 'unhealthy',
    alert: 'NodeNotServing',
    meaning: 'The node cannot join the chain yet; the message says why.',
  },
  'node-joining': {
    severity: 'unhealthy',
    alert: 'NodeNotServing',
    meaning: 'The node is catching up.',
  },
  'node-idle': {
    severity: 'unhealthy',
    meaning: 'The node has not yet switched to the newest configuration of the chain.',
  },
  'node-slow': {
    severity: 'unhealthy',
    alert: 'MemberSlow',
    meaning: 'The node is much slower than its peers.',
  },
  'node-missing': {
    severity: 'unhealthy',
    meaning: '`--cluster` names a server that has never joined.',
  },
  'replica-behind': {
    severity: 'unhealthy',
    alert: 'ReplicaLags',
    meaning: 'A read replica is catching up.',
  },
  'peers-apart': {
    severity: 'unhealthy',
    meaning: 'Two nodes cannot reach each other. One of them will be evicted.',
  },
  'link-bad': {
    severity: 'unhealthy',
    meaning: 'A [network link](guarantees.md#bad-links) is silent, loses large messages, or flaps.',
  },
  'link-proving': {
    severity: 'unhealthy',
    meaning: 'A link has failed lately. The node joins when the link has worked for some time.',
  },
  'commits-stalled': {
    severity: 'unhealthy',
    alert: 'CommitsStuck',
    meaning: 'Writes have waited for over 2 s, and no other problem says why.',
  },
  'disk-stuck': {
    severity: 'unhealthy',
    alert: 'CommitsStuck',
    meaning: 'The disk of a node hangs.',
  },
  'disk-low': {
    severity: 'unhealthy',
    alert: 'SpaceLow',
    meaning: 'A [disk or the quota](disk-space.md#full-disks) is nearly full.',
  },
  'no-space': {
    severity: 'unhealthy',
    alert: 'NoSpace',
    meaning: 'Writes are refused, because a disk, the quota, the index or the heap is full.',
  },
  'store-damaged': {
    severity: 'unhealthy',
    alert: 'DataCorrupt',
    meaning: 'A record is [damaged](damage.md).',
  },
  'state-differs': {
    severity: 'unhealthy',
    meaning: 'The nodes hold different data. The cluster resyncs the node that is wrong.',
  },
  'state-tied': {
    severity: 'unhealthy',
    alert: 'CopiesTied',
    meaning: 'The nodes hold different data, and you must choose which to keep.',
  },
  'cluster-split': {
    severity: 'unhealthy',
    alert: 'StrangerSeen',
    meaning: 'The servers of one list run in [two clusters](operations.md#two-clusters).',
  },
  stranger: {
    severity: 'unhealthy',
    severityWithoutId: 'advice',
    alert: 'StrangerSeen',
    meaning:
      "A process of another cluster listens at a member's address. One that only connects to this cluster is listed as advice.",
  },
  'certificate-expiring': {
    severity: 'unhealthy',
    alert: 'CertificateExpires',
    meaning: 'A certificate will expire soon.',
  },
  'certificate-expired': {
    severity: 'unhealthy',
    alert: 'CertificateExpires',
    meaning: 'A certificate has expired.',
  },
  'certificate-refused': {
    severity: 'unhealthy',
    meaning:
      "A server's certificate is revoked, or the other servers would refuse its renewed one.",
  },
  'clock-differs': {
    severity: 'unhealthy',
    alert: 'ClockDiffers',
    meaning: "A server's clock differs from the other servers' clocks by more than 5 s.",
  },
  'descriptors-low': {
    severity: 'unhealthy',
    alert: 'DescriptorsHigh',
    meaning: 'The server is running out of file descriptors, and will soon refuse connections.',
  },
  'heap-low': {
    severity: 'unhealthy',
    alert: 'HeapHigh',
    meaning:
      "The JavaScript heap is nearly 75 % full, the level at which puts are refused. The heap's limit [follows the memory](limits.md#memory) of the container or machine. Node.js before 22.15 caps the heap at 4 GiB.",
  },
  'version-unknown': {
    severity: 'unhealthy',
    meaning:
      'Two processes use incompatible protocol versions: [upgrade](upgrade.md) the one that `status` names.',
  },
  'limit-reached': {
    severity: 'warning',
    alert: 'LimitNear',
    meaning: 'Requests are refused at the [limit](limits.md) of leases, keys, users or watches.',
  },
  'limit-near': {
    severity: 'warning',
    alert: 'LimitNear',
    meaning:
      'Four fifths of the [limit](limits.md) of leases, keys, users or watches are used. The message names the heaviest prefix or role.',
  },
  'quota-reached': {
    severity: 'warning',
    alert: 'QuotaNearlyFull',
    meaning: 'A prefix has reached its [quota](quotas.md), and new keys there are refused.',
  },
  'quota-near': {
    severity: 'warning',
    alert: 'QuotaNearlyFull',
    meaning:
      'A prefix has used four fifths of its [quota](quotas.md). The message names the fullest one.',
  },
  'archive-behind': {
    severity: 'warning',
    alert: 'ArchiveBehind',
    meaning: 'The [backup archive](backup.md) is over 60 s behind, or no server is writing it.',
  },
  'archive-unreadable': {
    severity: 'warning',
    alert: 'ArchiveUnreadable',
    meaning: 'A server cannot find or read the archive, or lacks one of its keys.',
  },
  'archive-gap': {
    severity: 'warning',
    alert: 'ArchiveGap',
    meaning: 'A period within the retention cannot be restored.',
  },
  standby: {
    severity: 'warning',
    meaning:
      'The cluster is a [standby of etcd](moving-from-etcd.md), and refuses clients. The message has its lag.',
  },
  'store-diverged': {
    severity: 'warning',
    meaning:
      'A node has [quarantined](damage.md#quarantined-stores) a store that differed from the chain. It may hold acknowledged writes that the cluster lacks.',
  },
  'copy-too-large': {
    severity: 'warning',
    meaning:
      'A [copy of the data](disk-space.md#full-disks) may not fit on the disk of a node: the one that it takes now, or one after a replacement by a disk of the same size.',
  },
  'store-quarantined': {
    severity: 'advice',
    meaning:
      'A node keeps a [former store](damage.md#quarantined-stores). The message says whether it may hold writes that the cluster lacks.',
  },
  'disk-replaced': {
    severity: 'advice',
    meaning:
      'Within the last day, a known server started with an empty data directory. Its volume may be [unmounted](operations.md#a-forgotten-mount).',
  },
  'upgrade-unfinished': {
    severity: 'advice',
    meaning: 'All servers are upgraded, and each can still [go back](upgrade.md#going-back).',
  },
  'chain-long': {
    severity: 'advice',
    meaning: 'The chain has more than five members, which slows writes.',
  },
  'length-unset': {
    severity: 'advice',
    meaning:
      'You have not set a `chain length`, so replicas in the zones of the members do not replace failed ones.',
  },
  'minimum-low': {
    severity: 'advice',
    meaning: '`chain min-copies` is below the default, so the loss of a minority can lose writes.',
  },
  'zone-critical': {
    severity: 'advice',
    meaning:
      'The servers that vote are in several zones, but the loss of one zone would cost the quorum or the minimum of copies.',
  },
  'zone-shared': {
    severity: 'advice',
    meaning:
      'Several members are in the same `--zone` (failure domain), while another zone has only replicas.',
  },
} satisfies Record<string, ProblemRow>;

export type ProblemKind = keyof typeof rows;

/** The keys are public: scripts read them from `status -o json`. */
export const problemKinds: Readonly<Record<ProblemKind, ProblemRow>> = rows;

export function severityOf({
  kind,
  id,
}: {
  readonly kind: ProblemKind;
  readonly id: string;
}): Severity {
  const { severity, severityWithoutId = severity } = problemKinds[kind];
  return id === '' ? severityWithoutId : severity;
}
