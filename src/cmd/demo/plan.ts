import { createServer, type Server } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { FlagTable } from '../flags/command.js';
import { optionsOf } from '../flags/command.js';
import type { DemoFlags } from '../flags/role-flags.js';
import {
  cacheFlags,
  compactionFlags,
  limitFlags,
  telemetryFlags,
  timingFlags,
  workersFlags,
} from '../flags/role-flags.js';
import { groupFlags } from './group.js';
import { tlsArgs } from './tls.js';

/* The processes of a demo, their addresses, and the command line of each. */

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

const main = fileURLToPath(new URL('../main.js', import.meta.url));

/** Ids, ports and command lines. */
export function plan(flags: DemoFlags, dir: string): Promise<readonly DemoProcess[]> {
  return hasServers(flags) ? planServers(flags, dir) : planRoles(flags, dir);
}

/** Does the demo run servers, not separate roles? */
export function hasServers({ coordinators, nodes, proxies }: DemoFlags): boolean {
  return [coordinators, nodes, proxies].every((count) => count === undefined);
}

async function planServers(flags: DemoFlags, dir: string): Promise<readonly DemoProcess[]> {
  const { servers, basePort, grpcPort } = flags;
  const port = await portsFrom(servers * 3);
  const places = await Promise.all(
    Array.from({ length: servers }, async (_, index) => {
      const grpc = port(grpcPort, index);
      const http = (await httpForClients(flags, index, port)) ?? grpc;
      return { id: `server-${index + 1}`, grpc, http, peer: port(basePort, peerStep * index) };
    }),
  );
  const groups = await groupFlags(places, dir);
  return places.map((place, index) => {
    const { id, peer } = place;
    const dataDir = join(dir, id);
    const addresses = [...listenArgs(place), '--peer-listen', peer];
    const argv = [
      ...[process.execPath, main, 'server', '--id', id, ...addresses, '--data-dir', dataDir],
      ...(groups[index] ?? []),
      ...sharedArgs('server', flags),
      ...(flags.secure ? tlsArgs(id, dir) : []),
    ];
    return { role: 'server', ...place, pid: 0, dataDir, argv };
  });
}

async function planRoles(flags: DemoFlags, dir: string): Promise<readonly DemoProcess[]> {
  const { coordinators = 3, nodes = 3, proxies = 1, basePort, grpcPort } = flags;
  const port = await portsFrom(coordinators + nodes + proxies * 2);
  const roles = [
    ...names('coordinator', coordinators),
    ...names('node', nodes),
    ...names('proxy', proxies),
  ];
  const placed = await Promise.all(
    roles.map(async ({ role, id }, place) => {
      const index = place - coordinators - nodes;
      const grpc = index < 0 ? port(basePort, peerStep * place) : port(grpcPort, index);
      const http = await (index < 0
        ? ifFree(basePort, peerStep * place + 1)
        : httpForClients(flags, index, port));
      return { role, id, grpc, http: http ?? grpc };
    }),
  );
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
    argv.push(...sharedArgs(role, flags));
    if (flags.secure) argv.push(...tlsArgs(id, dir));
    return { ...process_, pid: 0, dataDir, argv };
  });
}

type Role = Exclude<DemoProcess['role'], 'server'>;

function names(role: Role, count: number): readonly { readonly role: Role; readonly id: string }[] {
  return Array.from({ length: count }, (_, index) => ({ role, id: `${role}-${index + 1}` }));
}

/** Between the ports of two coordinators or nodes: the port between them is for HTTP alone. */
const peerStep = 2;

/** Programs that were written for the demo of 0.1.0 expect HTTP at this port. */
const usualHttpPort = 7480;

/** An address with a port at a distance from the first one; a free one if the first is 0. */
type Ports = (first: number, distance: number) => string;

async function httpForClients(
  { httpPort, grpcPort }: DemoFlags,
  index: number,
  port: Ports,
): Promise<string | undefined> {
  if (httpPort !== undefined) return port(httpPort, index);
  return grpcPort === 0 ? undefined : ifFree(usualHttpPort, index);
}

/** A second address for HTTP is optional, since the first one serves HTTP, too. */
async function ifFree(first: number, distance: number): Promise<string | undefined> {
  const port = first + distance;
  return first !== 0 && (await isFree(port)) ? `127.0.0.1:${port}` : undefined;
}

export function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', (error: NodeJS.ErrnoException) => resolve(error.code !== 'EADDRINUSE'));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });
}

async function portsFrom(count: number): Promise<Ports> {
  const free = await freePorts(count);
  return (first, distance) => `127.0.0.1:${first === 0 ? free.pop() : first + distance}`;
}

function listenArgs({ grpc, http }: Pick<DemoProcess, 'grpc' | 'http'>): readonly string[] {
  return ['--listen', grpc, ...(http === grpc ? [] : ['--http', http])];
}

const ofNodes = { ...timingFlags(), ...limitFlags, ...compactionFlags, ...cacheFlags };

/** The flags that the demo has in common with each role, besides those of telemetry. */
const sharedFlags: Record<DemoProcess['role'], FlagTable> = {
  coordinator: timingFlags(),
  node: ofNodes,
  proxy: { ...timingFlags(), ...limitFlags, ...workersFlags },
  server: { ...ofNodes, ...workersFlags },
};

/** The demo's value of every flag that the role takes, too. Flags of telemetry are left out where they have their defaults. */
function sharedArgs(role: DemoProcess['role'], flags: DemoFlags): readonly string[] {
  const values = new Map<string, unknown>(Object.entries(flags));
  const changed = optionsOf(telemetryFlags).filter(
    (option) => values.get(option.attributeName()) !== option.defaultValue,
  );
  return [...optionsOf(sharedFlags[role]), ...changed].flatMap((option) => {
    const value = values.get(option.attributeName());
    const unit = /<(time|duration)>/.test(option.flags) ? 'ms' : '';
    return value === undefined ? [] : [`--${option.name()}`, `${value}${unit}`];
  });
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
