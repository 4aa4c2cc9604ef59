import { createServer, type Server } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { groupFlags } from './demo-group.js';
import { tlsArgs } from './demo-tls.js';
import {
  type CacheFlags,
  type CompactionFlags,
  type LimitFlags,
  type TimingFlags,
  timingOf,
} from './options.js';
import { type TelemetryFlags, telemetryArgs } from './telemetry-flags.js';

/* The processes of a demo, their addresses, and the command line of each. */

export interface DemoFlags
  extends TimingFlags,
    LimitFlags,
    CacheFlags,
    CompactionFlags,
    TelemetryFlags {
  readonly servers: number;
  /** If one of these is given, the demo runs separate processes for the roles instead of servers. */
  readonly coordinators?: number;
  readonly nodes?: number;
  readonly proxies?: number;
  /** Of each server or proxy. */
  readonly workers?: number;
  readonly dataDir: string;
  /** For HTTP alone, beside `grpcPort`, which serves both. */
  readonly httpPort?: number;
  readonly grpcPort: number;
  readonly basePort: number;
  /** Milliseconds without progress after which a start has failed. */
  readonly startTimeout: number;
  readonly json: boolean;
  readonly jaeger: boolean;
  /** With TLS, and certificates that the demo makes. */
  readonly secure: boolean;
  /** A secure demo needs users. */
  readonly users: boolean;
}

/** One process of the demo, as it stands in cluster.json. */
export interface DemoProcess {
  readonly role: 'server' | 'coordinator' | 'node' | 'proxy';
  readonly id: string;
  pid: number;
  readonly grpc: string;
  readonly http: string;
  /** Only of a server: its address for the other servers. */
  readonly peer?: string;
  readonly dataDir: string;
  readonly argv: readonly string[];
}

const main = fileURLToPath(new URL('./main.js', import.meta.url));

/** Ids, ports and command lines. */
export function plan(flags: DemoFlags, dir: string): Promise<readonly DemoProcess[]> {
  return hasServers(flags) ? planServers(flags, dir) : planRoles(flags, dir);
}

/** Does the demo run servers, not separate roles? */
export function hasServers({ coordinators, nodes, proxies }: DemoFlags): boolean {
  return [coordinators, nodes, proxies].every((count) => count === undefined);
}

async function planServers(flags: DemoFlags, dir: string): Promise<readonly DemoProcess[]> {
  const { servers, workers, basePort, grpcPort, httpPort } = flags;
  const port = await portsFrom(servers * 3);
  const places = Array.from({ length: servers }, (_, index) => {
    const grpc = port(grpcPort, index);
    const http = httpPort === undefined ? grpc : port(httpPort, index);
    return { id: `server-${index + 1}`, grpc, http, peer: port(basePort, peerStep * index) };
  });
  const groups = await groupFlags(places, dir);
  return places.map((place, index) => {
    const { id, peer } = place;
    const dataDir = join(dir, id);
    const addresses = [...listenArgs(place), '--peer-listen', peer];
    const argv = [
      ...[process.execPath, main, 'server', '--id', id, ...addresses, '--data-dir', dataDir],
      ...(groups[index] ?? []),
      ...(workers === undefined ? [] : ['--workers', `${workers}`]),
      ...[...timingArgs(flags), ...telemetryArgs(flags), ...limitArgs(flags)],
      ...[...compactionArgs(flags), '--object-cache-bytes', `${flags.objectCacheBytes}`],
      ...(flags.secure ? tlsArgs(id, dir) : []),
    ];
    return { role: 'server', ...place, pid: 0, dataDir, argv };
  });
}

async function planRoles(flags: DemoFlags, dir: string): Promise<readonly DemoProcess[]> {
  const { coordinators = 3, nodes = 3, proxies = 1, workers = 1 } = flags;
  const { basePort, grpcPort, httpPort } = flags;
  const port = await portsFrom(coordinators + nodes + proxies * 2);
  const roles = [
    ...names('coordinator', coordinators),
    ...names('node', nodes),
    ...names('proxy', proxies),
  ];
  const placed = roles.map(({ role, id }, place) => {
    const index = place - coordinators - nodes;
    const grpc = index < 0 ? port(basePort, peerStep * place) : port(grpcPort, index);
    const http = index < 0 || httpPort === undefined ? grpc : port(httpPort, index);
    return { role, id, grpc, http };
  });
  const group = placed.filter(({ role }) => role === 'coordinator');
  const initialCluster = group.map(({ id, grpc }) => `${id}=${grpc}`).join(',');
  const addresses = group.map(({ grpc }) => grpc).join(',');
  return placed.map((process_) => {
    const { role, id } = process_;
    const dataDir = role === 'proxy' ? '' : join(dir, id);
    const argv = [process.execPath, main, role, '--id', id, ...listenArgs(process_)];
    if (dataDir !== '') argv.push('--data-dir', dataDir);
    if (role === 'coordinator') argv.push('--initial-cluster', initialCluster);
    else argv.push('--coordinators', addresses);
    argv.push(...timingArgs(flags), ...telemetryArgs(flags));
    if (role !== 'coordinator') argv.push(...limitArgs(flags));
    if (role === 'proxy') argv.push('--workers', `${workers}`);
    if (role === 'node') argv.push(...compactionArgs(flags));
    if (role === 'node') argv.push('--object-cache-bytes', `${flags.objectCacheBytes}`);
    if (flags.secure) argv.push(...tlsArgs(id, dir));
    return { ...process_, pid: 0, dataDir, argv };
  });
}

type Role = Exclude<DemoProcess['role'], 'server'>;

function names(role: Role, count: number): readonly { readonly role: Role; readonly id: string }[] {
  return Array.from({ length: count }, (_, index) => ({ role, id: `${role}-${index + 1}` }));
}

/** Between the ports of two coordinators. A process of release 0.1.0 had a second port, and the others know the first one. */
const peerStep = 2;

/** Gives each process its address: a port at a distance from the first one; free ones if the first is 0. */
async function portsFrom(count: number): Promise<(first: number, distance: number) => string> {
  const free = await freePorts(count);
  return (first, distance) => `127.0.0.1:${first === 0 ? free.pop() : first + distance}`;
}

function listenArgs({ grpc, http }: Pick<DemoProcess, 'grpc' | 'http'>): readonly string[] {
  return ['--listen', grpc, ...(http === grpc ? [] : ['--http', http])];
}

function timingArgs(flags: TimingFlags): readonly string[] {
  const { heartbeatMs, detectionMs, readLeaseMs, drift, electionMs } = timingOf(flags);
  return [
    ...['--heartbeat-ms', `${heartbeatMs}`, '--detection-ms', `${detectionMs}`],
    ...[
      '--read-lease-ms',
      `${readLeaseMs}`,
      '--drift',
      `${drift}`,
      '--election-ms',
      `${electionMs}`,
    ],
  ];
}

function limitArgs({ keyBytesMax, valueBytesMax }: LimitFlags): readonly string[] {
  return ['--key-bytes-max', `${keyBytesMax}`, '--value-bytes-max', `${valueBytesMax}`];
}

function compactionArgs(flags: CompactionFlags): readonly string[] {
  const { logBytesMax, logEntriesMax, compactionShare } = flags;
  const entries = logEntriesMax === undefined ? [] : ['--log-entries-max', `${logEntriesMax}`];
  const share = ['--compaction-share', `${compactionShare}`];
  return ['--log-bytes-max', `${logBytesMax}`, ...entries, ...share];
}

/** Ports that were free a moment ago, all different. */
export async function freePorts(count: number): Promise<number[]> {
  const servers = await Promise.all(
    Array.from(
      { length: count },
      () =>
        new Promise<Server>((done, fail) => {
          const server = createServer();
          server.once('error', fail);
          server.listen(0, '127.0.0.1', () => done(server));
        }),
    ),
  );
  const ports = servers.map((server) => {
    const address = server.address();
    return typeof address === 'object' && address !== null ? address.port : 0;
  });
  await Promise.all(servers.map((server) => new Promise((done) => server.close(done))));
  return ports;
}
