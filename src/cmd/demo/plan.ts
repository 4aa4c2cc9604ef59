import { existsSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { toHex } from '../../base/bytes.js';
import { systemRandom } from '../../base/random.js';
import { recordLevelKnown } from '../../base/record-level.js';
import { limitSettings } from '../../base/settings.js';
import { freePorts } from '../../net/socket/free-ports.js';
import type { FlagTable } from '../flags/command.js';
import { optionsOf } from '../flags/command.js';
import type { DemoFlags } from '../flags/role-flags.js';
import { demoNodeFlags, telemetryFlags, timingFlags, workersFlags } from '../flags/role-flags.js';
import { settingFlags } from '../flags/setting-flags.js';
import { directories } from '../host/directories.js';
import { tlsArgs } from './tls.js';

/* The processes of a demo, their addresses, and the command line of each. */

/** One process of the demo, as it stands in cluster.json. */
export interface DemoProcess {
  readonly role: 'server' | 'coordinator' | 'node' | 'proxy';
  readonly id: string;
  pid: number;
  readonly grpc: string;
  /** The same address as `grpc`. */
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
  const port = await portsFrom(servers * 2);
  const places = names('server', servers).map((name, index) => ({
    ...name,
    grpc: port(grpcPort, index),
    peer: port(basePort, peerStep * index),
  }));
  const groups = await groupFlags(places, dir);
  return places.map((place, index) => processAt(place, groups[index] ?? [], flags, dir));
}

async function planRoles(flags: DemoFlags, dir: string): Promise<readonly DemoProcess[]> {
  const { coordinators = 3, nodes = 3, proxies = 1, basePort, grpcPort } = flags;
  const port = await portsFrom(coordinators + nodes + proxies);
  const places = [
    ...[...names('coordinator', coordinators), ...names('node', nodes)].map((name, index) => ({
      ...name,
      grpc: port(basePort, peerStep * index),
    })),
    ...names('proxy', proxies).map((name, index) => ({ ...name, grpc: port(grpcPort, index) })),
  ];
  const group = places.slice(0, coordinators);
  const founding = ['--initial-cluster', group.map(({ id, grpc }) => `${id}=${grpc}`).join()];
  const following = ['--coordinators', group.map(({ grpc }) => grpc).join()];
  return places.map((place) =>
    processAt(place, group.includes(place) ? founding : following, flags, dir),
  );
}

/** @param group the flags that name the coordinators */
function processAt(
  place: Omit<DemoProcess, 'http' | 'pid' | 'dataDir' | 'argv'>,
  group: readonly string[],
  flags: DemoFlags,
  dir: string,
): DemoProcess {
  const { role, id, grpc, peer } = place;
  const dataDir = role === 'proxy' ? '' : join(dir, id);
  const argv = [process.execPath, main, role, '--id', id, '--listen', grpc];
  if (peer !== undefined) argv.push('--peer-listen', peer);
  if (dataDir !== '') argv.push('--data-dir', dataDir);
  argv.push(...group, ...sharedArgs(role, flags));
  if (flags.archive && (role === 'server' || role === 'node')) {
    argv.push('--archive', archiveIn(dir));
    // The folder lies beside the data directories, which are not encrypted either.
    if (!process.env['KEYCHAINDB_ARCHIVE_KEY_FILE']) argv.push('--archive-plain');
  }
  if (flags.secure) argv.push(...tlsArgs(id, dir));
  return { ...place, http: grpc, pid: 0, dataDir, argv };
}

export function archiveIn(dir: string): string {
  return join(dir, 'archive');
}

function names(role: DemoProcess['role'], count: number): Pick<DemoProcess, 'role' | 'id'>[] {
  return Array.from({ length: count }, (_, index) => ({ role, id: `${role}-${index + 1}` }));
}

/** Does a process take requests of clients? */
export function isForClients({ role }: Pick<DemoProcess, 'role'>): boolean {
  return role === 'proxy' || role === 'server';
}

/** A demo of more servers than `membersMax` has `membersOfMany` members. The others are spares. */
const [membersMax, membersOfMany] = [5, 3];

/** The flags that name the cluster, for each server of a demo. A server that the cluster knows stays the spare or member that it is. */
export async function groupFlags(
  servers: readonly { readonly id: string; readonly peer: string }[],
  dir: string,
): Promise<readonly (readonly string[])[]> {
  const count = servers.length > membersMax ? membersOfMany : servers.length;
  const stores = await Promise.all(
    servers.map(({ id }) => directories.ownerOf(join(dir, id, 'coordinator'))),
  );
  const members = servers.filter((_, index) => index < count || stores[index]?.founding);
  const list = ['--cluster', members.map(({ id, peer }) => `${id}=${peer}`).join()];
  return servers.map((server) => (members.includes(server) ? list : [...list, '--spare']));
}

/**
 * Gives the servers of a new demo the pledge on which they would agree (R35). By themselves they would first listen for a former
 * cluster, for five seconds. The demo has all disks, and sees that there is none.
 */
export async function foundCluster(servers: readonly DemoProcess[], dir: string): Promise<void> {
  const traces = [join(dir, 'cluster.json'), ...servers.map(({ dataDir }) => dataDir)];
  if (traces.some((path) => existsSync(path))) return;
  const founders = servers.filter(({ argv }) => !argv.includes('--spare'));
  const voters = founders.map(({ id, peer = '' }) => [id, peer] as const);
  const pledge = toHex(systemRandom.bytes(16));
  const folders = await Promise.all(
    founders.map(({ id, dataDir }) =>
      directories.open('coordinator', join(dataDir, 'coordinator'), id, true),
    ),
  );
  // All pledge before one founds. So the servers can complete a founding that is interrupted here.
  for (const folder of folders)
    await folder.storeFounding({
      token: toHex(systemRandom.bytes(16)),
      pledge,
      voters,
      records: recordLevelKnown,
    });
  for (const folder of folders) await folder.joinAs(folder.id, pledge);
  for (const folder of folders) await folder.engine.close();
}

/** The distance between two peer ports. The data directories of a demo store these addresses, so it must not change. */
const peerStep = 2;

/** An address with a port at a distance from the first one; a free one if the first is 0. */
type Ports = (first: number, distance: number) => string;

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

const ofNodes = { ...timingFlags(), ...demoNodeFlags };

/** The flags that the demo has in common with each role, besides those of telemetry. */
const sharedFlags: Record<DemoProcess['role'], FlagTable> = {
  coordinator: timingFlags(),
  node: ofNodes,
  proxy: { ...timingFlags(), ...settingFlags(limitSettings), ...workersFlags },
  server: { ...ofNodes, ...workersFlags },
};

/** The demo's value of every flag that the role takes, too. Without a collector, flags of telemetry are left out where they have their defaults. */
function sharedArgs(role: DemoProcess['role'], flags: DemoFlags): readonly string[] {
  const values = new Map<string, unknown>(Object.entries(flags));
  const changed = optionsOf(telemetryFlags).filter(
    (option) =>
      flags.otlp !== undefined || values.get(option.attributeName()) !== option.defaultValue,
  );
  return [...optionsOf(sharedFlags[role]), ...changed].flatMap((option) => {
    const value = values.get(option.attributeName());
    const unit = /<(time|duration)>/.test(option.flags) ? 'ms' : '';
    return value === undefined ? [] : [`--${option.name()}`, `${value}${unit}`];
  });
}
