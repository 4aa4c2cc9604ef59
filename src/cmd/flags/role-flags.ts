import { limitSettings, logSettings, nodeSettings, proxySettings } from '../../base/settings.js';
import type { Timing } from '../../base/timing.js';
import { slowMemberMsDefault, timingDefault } from '../../base/timing.js';
import { keptEntriesDefault, snapshotEntriesDefault } from '../../raft/limits.js';
import { logLevels } from '../../telemetry/log-levels.js';
import { archiveFlags, foundingFlags } from './archive-flags.js';
import { type FlagsOf, under } from './command.js';
import {
  clientAddress,
  clientAddresses,
  clientUrls,
  collector,
  duration,
  durationTo,
  hostPort,
  hostPorts,
  initialCluster,
  list,
  part,
  processId,
  size,
  wholeMilliseconds,
  wholeNumber,
  zoneName,
} from './parsers.js';
import { settingFlags } from './setting-flags.js';
import { tlsFlags } from './tls-flags.js';

/* The flags of the commands that run roles. roles.ts turns them into a configuration. A plain setting of a node or a proxy is a row of base/settings.ts. */

const ms = wholeMilliseconds(5, 60_000);

/** The same on every process of a cluster. */
export function timingFlags(defaults: Timing = timingDefault) {
  return {
    '--heartbeat-ms <ms>': {
      help: 'Send heartbeats and renew read leases at this interval.',
      parse: ms,
      default: defaults.heartbeatMs,
    },
    '--detection-ms <ms>': {
      help: 'Evict a member that is silent for this long.',
      parse: ms,
      default: defaults.detectionMs,
    },
    '--read-lease-ms <ms>': {
      help: 'Let a member answer reads for this long without hearing from its peers.',
      parse: ms,
      default: defaults.readLeaseMs,
    },
    '--drift <part>': {
      help: 'Assume that the speeds of two clocks differ by at most this fraction.',
      parse: part(0, 0.2),
      default: defaults.drift,
    },
    '--election-ms <ms>': {
      help: 'Wait at least this long for the Raft leader before an election.',
      parse: ms,
      default: defaults.electionMs,
    },
    '--slow-member-ms <ms>': {
      help: 'Evict a member that is five times slower than the others, if its delay is at least this long. With 0 it is only reported.',
      parse: wholeMilliseconds(0, 60_000),
      default: slowMemberMsDefault,
    },
  } as const;
}

export type TimingFlags = FlagsOf<ReturnType<typeof timingFlags>>;

export function timingOf(flags: TimingFlags): Timing {
  const { heartbeatMs, detectionMs, readLeaseMs, drift, electionMs, slowMemberMs } = flags;
  return { heartbeatMs, detectionMs, readLeaseMs, drift, electionMs, slowMemberMs };
}

const quotaAliasFlags = {
  '--quota-backend-bytes <bytes>': {
    help: "This is etcd's name for --quota-bytes.",
    parse: size(0),
    conflicts: 'quotaBytes',
  },
} as const;

/** The settings that the demo passes on to its nodes. */
export const demoNodeFlags = {
  ...settingFlags({ ...limitSettings, objectCacheBytes: nodeSettings.objectCacheBytes }),
  ...settingFlags(logSettings),
  ...quotaAliasFlags,
} as const;

const spareFlags = {
  '--spare': {
    help: 'Join as a read replica, which enters the chain while that is shorter than `chain length`. A separate node needs --join, too.',
    default: false,
  },
  '--zone <name>': {
    help: 'Name the failure domain of this process. The members of a zone are adjacent in the chain, and a spare from a zone that the chain lacks enters first.',
    parse: zoneName,
  },
} as const;

const pageFlags = {
  '--cors <origin,…>': {
    help: 'Let web pages from these origins use the API; * allows all.',
    parse: list,
  },
  '--host-whitelist <name,…>': {
    help: 'Without TLS, accept HTTP requests only for these host names.',
    parse: list,
  },
} as const;

export const workersFlags = {
  '--workers <count>': {
    help: 'Serve clients from this many processes, to use more cores.',
    parse: wholeNumber(1, 64),
  },
} as const;

/** The same on every process of a cluster, unless one process is to report more. */
export const telemetryFlags = {
  '--otlp <url>': {
    help: 'Send traces to this OpenTelemetry collector, such as http://host:4318.',
    parse: collector,
  },
  '--otlp-protocol <protocol>': {
    help: 'Use this protocol with the collector. The default is http, unless OTEL_EXPORTER_OTLP_PROTOCOL is set.',
    choices: ['http', 'grpc'],
  },
  '--trace-ratio <part>': {
    help: 'Trace this fraction of the requests, from 0 to 1. With --otlp the default is 1.',
    parse: part(0, 1),
  },
  '--trace-content <bytes>': {
    help: 'Show this many bytes of keys and values in traces.',
    parse: size(0, 4_096),
    default: 0,
  },
  '--slow <time>': {
    help: 'Log reads and writes that take this long. Trace such writes, even if they are not sampled.',
    parse: duration,
    default: 500,
    defaultText: '500ms',
  },
  '--log-level <level>': {
    help: 'Log from this level up. `keychaindb log-level` changes it at run time.',
    choices: logLevels,
    default: 'info',
  },
} as const;

const ownFlags = {
  '--id <id>': {
    help: 'Name this process. The id must be unique in the cluster. A server that restarts with another id is renamed.',
    parse: processId,
    required: true,
  },
  '--listen <host:port>': {
    help: 'Serve gRPC and HTTP at this address.',
    parse: hostPort,
    required: true,
  },
} as const;

/** Replaces the row of `ownFlags` for a process that serves clients. */
const clientListenFlags = {
  '--listen <host:port>': {
    help: 'Serve gRPC and HTTP at this address, or at the socket unix://PATH.',
    parse: clientAddress,
    required: true,
  },
} as const;

export const extraListenFlags = {
  '--extra-listen <host:port,…>': {
    help: 'Serve clients at these addresses, too.',
    parse: clientAddresses,
  },
  '--no-http-api': {
    help: 'Serve only gRPC, health checks and metrics to clients: no JSON API, no gateway of etcd, and no console.',
  },
  '--listen-metrics-urls <url,…>': {
    help: 'Serve only health checks and metrics at these addresses. They use TLS only if they begin with https://.',
    parse: hostPorts,
  },
} as const;

const dataDirFlags = {
  '--data-dir <dir>': { help: 'Keep the data in this directory.', required: true },
} as const;

const advertiseFlags = {
  '--advertise <host:port>': {
    help: 'Tell other processes to connect to this address instead of --listen.',
    parse: hostPort,
  },
} as const;

const coordinatorsFlags = {
  '--coordinators <host:port,…>': {
    help: 'Connect to the coordinators at these addresses. List all of them.',
    parse: hostPorts,
    required: true,
  },
} as const;

const raftFlags = {
  '--snapshot-entries <count>': {
    help: "Take a snapshot of the coordinator's state after this many Raft entries.",
    parse: wholeNumber(1, 1_000_000),
    default: snapshotEntriesDefault,
  },
  '--kept-entries <count>': {
    help: 'Keep this many Raft entries behind a snapshot.',
    parse: wholeNumber(0, 1_000_000),
    default: keptEntriesDefault,
  },
} as const;

/** The flags of a server are those of its roles, with two addresses: one for clients, one for the other servers. */
export const serverFlags = {
  ...ownFlags,
  ...clientListenFlags,
  '--peer-listen <host:port>': {
    help: 'Listen for the other servers at this address.',
    parse: hostPort,
    required: true,
  },
  ...dataDirFlags,
  '--cluster <id=host:port,…>': {
    help: 'List all servers except replicas, with their peer addresses. The same list creates the cluster, and restarts, adds or replaces a server. Without a list, an empty server begins alone.',
    parse: initialCluster,
  },
  ...under('TLS', tlsFlags),
  ...under('Backup', { ...archiveFlags, ...foundingFlags }),
  ...under('Membership', {
    ...spareFlags,
    '--witness': {
      help: 'Only vote, and keep no data. --listen then answers only health checks and metrics. This needs --cluster.',
    },
    '--advertise <host:port>': {
      help: 'Tell the other servers to connect to this address. The default is the one in --cluster, or else --peer-listen. Without a list, a server keeps its stored address.',
      parse: hostPort,
    },
    '--initial-cluster <id=host:port,…>': {
      help: "This is etcd's name for --cluster.",
      parse: initialCluster,
    },
    '--initial-cluster-state <state>': {
      help: 'With `existing`, an empty server only joins a cluster, and never creates one.',
      choices: ['new', 'existing'],
    },
  }),
  ...under('Clients', {
    ...extraListenFlags,
    '--advertise-client-urls <url,…>': {
      help: "Show these URLs in etcd's member list. The default follows from --listen.",
      parse: clientUrls,
    },
    ...pageFlags,
    ...workersFlags,
  }),
  ...settingFlags({ ...nodeSettings, ...proxySettings }, { hasHeadings: true }),
  ...under('Storage', { ...quotaAliasFlags, ...raftFlags }),
  ...under('Timeouts', timingFlags()),
  ...under('Logs and traces', telemetryFlags),
} as const;

export const coordinatorFlags = {
  ...ownFlags,
  ...dataDirFlags,
  '--initial-cluster <id=host:port,…>': {
    help: 'List the first coordinators, including this one.',
    parse: initialCluster,
  },
  '--join <host:port,…>': {
    help: 'Join the cluster of the coordinators or proxies at these addresses.',
    parse: hostPorts,
  },
  ...advertiseFlags,
  ...raftFlags,
  ...timingFlags(),
  ...telemetryFlags,
  ...tlsFlags,
} as const;

export const nodeFlags = {
  ...ownFlags,
  ...dataDirFlags,
  ...advertiseFlags,
  '--join': {
    help: 'Ask to join the chain; otherwise the node waits until `chain add` names it.',
    default: false,
  },
  ...spareFlags,
  ...coordinatorsFlags,
  ...timingFlags(),
  ...settingFlags(nodeSettings),
  ...quotaAliasFlags,
  ...archiveFlags,
  ...telemetryFlags,
  ...tlsFlags,
} as const;

export const proxyFlags = {
  ...ownFlags,
  ...clientListenFlags,
  ...extraListenFlags,
  ...pageFlags,
  ...workersFlags,
  ...coordinatorsFlags,
  ...settingFlags(proxySettings),
  ...timingFlags(),
  ...telemetryFlags,
  ...tlsFlags,
} as const;

const port = wholeNumber(0, 65_535);

export const demoFlags = {
  '--servers <count>': {
    help: 'Run this many servers. Of more than five, all but three are read replicas.',
    parse: wholeNumber(1, 16),
    default: 3,
  },
  '--coordinators <count>': {
    help: 'Run separate processes instead of servers, with this many coordinators.',
    parse: wholeNumber(1, 7),
  },
  '--nodes <count>': {
    help: 'Run separate processes instead of servers, with this many nodes.',
    parse: wholeNumber(1, 16),
  },
  '--proxies <count>': {
    help: 'Run separate processes instead of servers, with this many proxies.',
    parse: wholeNumber(1, 8),
  },
  '--data-dir <dir>': {
    help: 'Keep the data directories and logs in this directory.',
    default: 'keychaindb-data',
  },
  '--grpc-port <port>': {
    help: 'Serve gRPC and HTTP from this port on, one for each server or proxy; 0 picks free ports.',
    parse: port,
    default: 7400,
  },
  '--base-port <port>': {
    help: 'Use the ports from this one on between the processes; 0 picks free ports.',
    parse: port,
    default: 7100,
  },
  '--jaeger': {
    help: 'Run Jaeger from JAEGER_BIN or the PATH, and show the trace of a write.',
    default: false,
  },
  '--start-timeout <time>': {
    help: 'Give up if the start makes no progress for this long.',
    parse: durationTo(3_600_000, '60m'),
    default: 60_000,
    defaultText: '60s',
  },
  '--secure': { help: 'Use TLS, and create an administrator and a reader.', default: false },
  '--no-archive': { help: 'Do not back up to DATA-DIR/archive.', variable: false },
  '--no-users': { help: 'With --secure, use TLS but create no users.' },
  '--json': { help: 'Print cluster.json as one line when ready.', default: false },
  ...workersFlags,
  // The processes of a demo share one machine with many others, so pauses are longer, and nobody waits for the last tenth of a second.
  ...timingFlags({ ...timingDefault, detectionMs: 3_000, readLeaseMs: 500, electionMs: 1_000 }),
  ...demoNodeFlags,
  ...telemetryFlags,
} as const;

export type TelemetryFlags = FlagsOf<typeof telemetryFlags>;
export type ServerFlags = FlagsOf<typeof serverFlags> & {
  /** From etcd's `--auth-token`; as in `ProxyConfig`. */
  readonly jwtKey?: string;
};
export type CoordinatorFlags = FlagsOf<typeof coordinatorFlags>;
export type NodeFlags = FlagsOf<typeof nodeFlags>;
export type ProxyFlags = FlagsOf<typeof proxyFlags>;
export type DemoFlags = FlagsOf<typeof demoFlags>;
