import { combineLatest, of } from 'rxjs';
import { dialedHere, isWildcard } from '../base/address.js';
import { KeychainError } from '../base/errors.js';
import { exitCodes } from '../base/exit-codes.js';
import { checkRestore } from '../copy/backup/restore-mark.js';
import type { OperationLimits } from '../model/operations/limits.js';
import type { ProtocolVersion } from '../rpc/streams/protocol-version.js';
import type {
  CoordinatorConfig,
  NodeConfig,
  PeersConfig,
  ProxyConfig,
  ServerConfig,
} from '../server/config.js';
import type { ClientWorkers, ProcessHost, WorkersPlan } from '../server/host.js';
import { placementOf } from '../server/placement.js';
import { type RunningServer, startServer } from '../server/roles/server.js';
import type { CoordinatorFlags, NodeFlags, ProxyFlags, ServerFlags } from './flags/role-flags.js';
import { timingOf } from './flags/role-flags.js';
import { checkOpenAddress, guardsClients } from './flags/tls-flags.js';
import { archiveOf, beforeFoundingOf } from './host/archive.js';
import { checkKind, warnIfReadable, witnessDirectory } from './host/directories.js';
import { checkEtcdGuard, keepEtcdOut } from './host/etcd-guard.js';
import { checkOwner } from './host/file-owner.js';
import { checkMemory } from './host/heap-limit.js';
import { type HostOptions, realHost } from './host/host.js';
import { announce, notifySystemd, untilStopped } from './terminal/process.js';
import { siblingsOf } from './workers/siblings.js';
import type { WorkerPlan } from './workers/workers.js';
import { Workers } from './workers/workers.js';

/* The commands that run roles: each turns its flags into a configuration, and serves until a signal comes. */

/** With --workers other processes serve the clients. Resolves with the exit code. */
export async function runServer(flags: ServerFlags): Promise<number> {
  if (!flags.witness) checkMemory();
  const signal = untilStopped();
  for (;;) {
    const end = await (flags.witness ? runWitnessOnce : runServerOnce)(flags, signal);
    if (end !== 'restart') return end;
  }
}

async function runWitnessOnce(flags: ServerFlags, signal: StopSignal): Promise<number | 'restart'> {
  const { id, listen, dataDir, zone } = flags;
  const { peers, cluster } = placementOf(flags);
  const host = await realHost({ role: 'server', flags });
  const { log } = host.telemetry;
  await checkOwner(dataDir);
  await checkRestore(dataDir);
  await checkKind(dataDir, true);
  const dir = witnessDirectory(dataDir);
  const addresses = { clients: {}, processes: { '--peer-listen': peers.listen } };
  checkOpenAddress(addresses, flags);
  await warnIfReadable(dataDir, log);
  const coordinator = { ...raftOf(flags), dataDir: dir, cluster };
  const witness = { zone: zone || undefined, probes: { listen } };
  const config = { id, timing: timingOf(flags), peers, coordinator, witness };
  return (await serve(config, host, signal)) === 'restart' ? 'restart' : exitCodes.ok;
}

async function runServerOnce(flags: ServerFlags, signal: StopSignal): Promise<number | 'restart'> {
  const { id, listen, peerListen, dataDir } = flags;
  const { peers, cluster } = placementOf(flags);
  const host = await realHost({ role: 'server', flags });
  const { log } = host.telemetry;
  const archive = await archiveOf(flags, host);
  const beforeFounding = beforeFoundingOf({ ...flags, advertise: peers.advertise }, archive, host);
  await checkOwner(dataDir);
  await checkRestore(dataDir, { restoresAgain: flags.archiveRestore !== undefined });
  await checkKind(dataDir, false);
  checkEtcdGuard(dataDir);
  const addresses = {
    clients: { '--listen': listen },
    processes: { '--peer-listen': peerListen },
  };
  checkOpenAddress(addresses, flags);
  await warnIfReadable(dataDir, log);

  let exitCode: number = exitCodes.ok;
  const workers = (plan: WorkersPlan): ClientWorkers => {
    const { node, nodeReady$, serverChecks$, coordinators } = plan;
    const server = { ...node, localAddress: dialedHere(peerListen) };
    const all = new Workers({ flags: { ...flags, coordinators }, server }, log, host.telemetry);
    const { handshake } = host;
    handshake.cluster.whenKnown(() => {
      all.cluster = handshake.cluster.hex;
    });
    const key$ = handshake.keys?.own$ ?? of(undefined);
    combineLatest({ isNodeReady: nodeReady$, checks: serverChecks$, key: key$ }).subscribe(
      (health) => all.setHealth(health),
    );
    return {
      siblings: siblingsOf(all.askAll),
      start: () => all.start(),
      stop: async () => {
        exitCode = await all.stop();
      },
    };
  };
  const config = {
    id,
    timing: timingOf(flags),
    peers,
    coordinator: { ...raftOf(flags), cluster, beforeFounding },
    node: { ...nodeOf({ ...flags, join: false }), archive, needsKey: guardsClients(flags) },
    proxy: { ...proxyOf(flags), clientUrls: flags.advertiseClientUrls },
  };
  const end = await serve(config, (flags.workers ?? 1) > 1 ? { ...host, workers } : host, signal);
  return end === 'restart' ? end : exitCode;
}

export async function runCoordinator(flags: CoordinatorFlags): Promise<void> {
  const { id, listen, initialCluster, join } = flags;
  const advertise = dialableAddress({
    listen,
    advertise: initialCluster?.get(id) ?? flags.advertise,
  });
  const peers = { listen, advertise };
  const host = await hostForPeers({ role: 'coordinator', flags }, peers, flags.dataDir);
  const coordinator = { ...raftOf(flags), initialCluster, join };
  await serve({ id, timing: timingOf(flags), peers, coordinator }, host);
}

/** @param protocol the protocol version that the node names */
export async function runNode(flags: NodeFlags, protocol?: ProtocolVersion): Promise<void> {
  const { id, listen, advertise, coordinators } = flags;
  checkSpare(flags.spare, flags.join);
  checkMemory();
  dialableAddress(flags);
  const peers = { listen, advertise };
  const signal = untilStopped();
  for (let end = 'restart'; end === 'restart';) {
    const host = await hostForPeers({ role: 'node', flags, protocol }, peers, flags.dataDir);
    const node = { ...nodeOf(flags), archive: await archiveOf(flags, host) };
    end = await serve({ id, timing: timingOf(flags), peers, coordinators, node }, host, signal);
  }
}

export async function runProxy(flags: ProxyFlags): Promise<void> {
  const { config, host } = await proxyProcess({ flags });
  await serve(config, host);
}

/** A proxy, or one of its workers. @param health for a worker: follows its server */
export async function proxyProcess(
  { flags, worker, server, cluster }: WorkerPlan,
  health?: Pick<ProxyConfig, 'nearReady$' | 'serverChecks$'>,
): Promise<{ readonly config: ServerConfig; readonly host: ProcessHost }> {
  const { id, listen, coordinators } = flags;
  const host = await realHost({ role: 'proxy', flags, worker, server: server?.id });
  if (cluster !== undefined) host.handshake.cluster.adopt(Buffer.from(cluster, 'hex'));
  if (server !== undefined) host.network.reach(server.address, server.localAddress);
  else if ((worker ?? 1) === 1) {
    const clients = { '--listen': listen };
    checkOpenAddress({ clients, processes: {} }, flags);
  }
  const near = server && { id: server.id, address: server.address };
  const proxy = { ...proxyOf(flags), near, ...health };
  return { config: { id, timing: timingOf(flags), coordinators, proxy }, host };
}

type StopSignal = ReturnType<typeof untilStopped>;

async function serve(
  config: ServerConfig,
  host: ProcessHost,
  signal: StopSignal = untilStopped(),
): RunningServer['exited'] {
  // A process may wait long for its place, and has nothing to finish until then.
  const server = await Promise.race([startServer(config, host), signal]);
  if (typeof server === 'string') process.exit(exitCodes.ok);
  if (config.node !== undefined && config.proxy !== undefined) keepEtcdOut(config.node.dataDir);
  void signal.then((name) => server.stop({ leaves: name === 'SIGTERM' }));
  void server.ready.then((address) => announce(host.telemetry.log, address));
  void Promise.all([server.ready, server.joined]).then(() => notifySystemd(host.telemetry.log));
  return server.exited;
}

async function hostForPeers(
  options: HostOptions,
  { listen }: PeersConfig,
  dataDir: string,
): Promise<ProcessHost> {
  const host = await realHost(options);
  const processes = { '--listen': listen };
  checkOpenAddress({ clients: {}, processes }, options.flags);
  await checkOwner(dataDir);
  await checkRestore(dataDir);
  await warnIfReadable(dataDir, host.telemetry.log);
  return host;
}

function checkSpare(spare: boolean | undefined, joins: boolean): void {
  if (spare !== true || joins) return;
  const message = '--spare needs --join: a spare follows a running chain';
  throw new KeychainError('BAD_REQUEST', message, { flag: '--spare' });
}

function raftOf(flags: CoordinatorFlags | ServerFlags): CoordinatorConfig {
  const { dataDir, snapshotEntries, keptEntries } = flags;
  return { dataDir, snapshotEntries, keptEntries };
}

function nodeOf(flags: Omit<NodeFlags, 'coordinators'>): NodeConfig {
  const { dataDir, join, spare, zone } = flags;
  const quotaBytes = (flags.quotaBytes ?? flags.quotaBackendBytes) || undefined;
  const settings = withValueLimit({ ...flags, quotaBytes });
  return { dataDir, join, spare, zone: zone || undefined, settings };
}

function proxyOf(
  flags: Omit<ProxyFlags, 'coordinators'> & Pick<ServerFlags, 'advertiseClientUrls' | 'jwtKey'>,
): ProxyConfig {
  const { listen, cors = [], hostWhitelist = [] } = flags;
  const own = [listen, ...(flags.extraListen ?? []), ...(flags.advertiseClientUrls ?? [])];
  const pages = { origins: cors, hosts: hostWhitelist, own };
  return { listen, pages, settings: withValueLimit(flags), jwtKey: flags.jwtKey };
}

function withValueLimit<Settings extends OperationLimits>(settings: Settings): Settings {
  return { ...settings, valueBytesMax: settings.maxRequestBytes ?? settings.valueBytesMax };
}

/**
 * The address that others dial: as advertised, otherwise the one that this process listens on. Throws KeychainError
 * BAD_REQUEST if nobody can dial it.
 */
function dialableAddress({
  listen,
  advertise,
}: {
  readonly listen: string;
  readonly advertise?: string | undefined;
}): string {
  const address = advertise ?? listen;
  if (!isWildcard(address)) return address;
  const message =
    advertise === undefined
      ? `--listen ${listen} needs --advertise HOST:PORT, the address that others dial`
      : `${advertise} is no address that others can dial: name another one in its place`;
  throw new KeychainError('BAD_REQUEST', message, { flag: '--advertise' });
}
