import { distinctUntilChanged, filter, map, of, switchMap } from 'rxjs';
import { addressOf } from '../base/address.js';
import { systemClock } from '../base/clock.js';
import { describeNode } from '../chain/describe.js';
import type { NodeHandle } from '../chain/node.js';
import { NodeMeter } from '../chain/telemetry/meter.js';
import { askStatus } from '../coordinator/status-call.js';
import { etcdGauges, headOf } from '../etcd/metrics.js';
import { defaultClientUrl } from '../etcd/servers.js';
import { CoordinatorService } from '../gen/keychaindb/v1/coordinator.js';
import { KVService } from '../gen/keychaindb/v1/kv.js';
import type { DescribeResponse } from '../gen/keychaindb/v1/server.js';
import { storeBytes } from '../log/store-size.js';
import type { GrpcListener } from '../net/listener.js';
import { beginCoordinator, type Decider, startDecider, stopCoordinator } from './coordinator.js';
import type { ServerFlags } from './flags/server-flags.js';
import { hasStore, openFolder, warnIfReadable } from './host/role-folder.js';
import { roleFolders } from './host/server-folders.js';
import { telemetryOfRole } from './host/telemetry.js';
import { NodeRole } from './node.js';
import { findSpans, type OpenNode, offerOfNode } from './node-listener.js';
import { checkOpenAddress } from './open-address.js';
import { closeProxy, type NearRoles, type OpenProxy, openProxyWith } from './proxy.js';
import { ClientsHere, type ServesClients, workersOf } from './server-clients.js';
import { listenForPeers, shared } from './server-listener.js';
import { connected, openParts, type ServerParts } from './server-parts.js';
import { findPlace, type ServerPlace } from './server-place.js';
import { announce, fatal, untilStopped } from './terminal/process.js';
import { openVote, startVoter } from './voter.js';

interface Roles {
  /** Undefined: this server runs no coordinator. */
  readonly decider: Decider | undefined;
  readonly node: OpenNode;
  readonly proxy: OpenProxy;
}

/**
 * Runs a coordinator, a chain node and a proxy until a signal stops them; resolves with the exit code. With --workers other
 * processes serve the clients.
 */
export async function runServer(flags: ServerFlags): Promise<number> {
  const parts = openParts(flags);
  const { telemetry, memory } = parts;
  const roles = await openRoles(parts);
  const { decider, node, proxy } = roles;
  const names = [node.flags.id, ...(decider === undefined ? [] : [decider.flags.id])];
  const workers = workersOf(parts, proxy, node.flags.id);
  const siblings = workers?.answerWith(telemetry);
  let peers: GrpcListener | undefined;
  let listen = flags.listen;
  const role = await NodeRole.listenWith(async (current) => {
    const describe = (): DescribeResponse => describeServer(parts, node, current(), listen);
    const offer = offerOfNode(node, current, memory);
    parts.local.serve(parts.address, KVService.session, (channel) =>
      offer.started().acceptOperations(channel),
    );
    parts.local.serve(parts.address, KVService.watch, (channel) =>
      offer.started().acceptWatch(channel),
    );
    peers = await listenForPeers(parts, { decider, node: offer, proxy, names, siblings, describe });
    return { ...node, ...connected(parts), ...shared(peers), address: parts.address };
  });
  const find = findSpans(() => role.current);
  const describe = (): DescribeResponse => describeServer(parts, node, role.current, listen);
  etcdMetrics(parts, roles, describe);
  const reclaim = async (): Promise<void> => role.current?.reclaim();
  const clients: ServesClients =
    workers ?? (await ClientsHere.listen(proxy, { memory, names, find, describe, reclaim }));
  const started = clients.start();
  void untilStopped().then((signal) => {
    clients.leave();
    role.stop({ leaves: signal === 'SIGTERM' });
  });
  telemetry.begin();
  const coordinator = decider && peers && { ...decider, ...shared(peers) };
  if (coordinator !== undefined) beginCoordinator(coordinator);
  const log = await role.openStore();
  // The node joins the chain while workers are still starting.
  void started.then((addresses) => {
    if (typeof addresses === 'number') process.exit(addresses);
    listen = addresses.grpc;
    announce(telemetry.log, addresses.grpc, addresses.http);
  });
  await role.run(log);
  // The node has left the chain: clients are served by the others from now on.
  const exitCode = await clients.stop();
  await closeProxy(proxy);
  if (coordinator !== undefined) await stopCoordinator(coordinator);
  await peers?.close();
  await telemetry.close();
  return exitCode;
}

/** @param listen host:port for clients; the port is 0 until the kernel has chosen one */
function describeServer(
  { address: peer, tls, flags }: ServerParts,
  { flags: { dataDir }, folder: { engine } }: OpenNode,
  current: NodeHandle | undefined,
  listen: string,
): DescribeResponse {
  const hasTls = tls.clients !== undefined;
  const urls = addressOf(listen).port === 0 ? [] : [defaultClientUrl({ listen, peer, hasTls })];
  const now = systemClock.monotonic();
  return {
    clientUrls: flags.advertiseClientUrls ?? urls,
    ...describeNode({ state: current?.state, engine, storeBytes: storeBytes(dataDir), now }),
  };
}

function etcdMetrics(
  { telemetry: { metrics } }: ServerParts,
  { decider, node, proxy: { proxy } }: Roles,
  describe: () => DescribeResponse,
): void {
  for (const [name, help, read] of etcdGauges) {
    metrics.gauge(name, help, () => {
      const lacksMajority = decider !== undefined && decider.raft.status.leader === undefined;
      return read({ id: node.flags.id, view: proxy.view, own: describe(), lacksMajority });
    });
  }
  let heads = 0;
  const heads$ = proxy.view$.pipe(
    map(headOf),
    filter((id) => id !== undefined),
    distinctUntilChanged(),
  );
  heads$.subscribe(() => {
    heads += 1;
  });
  metrics.counter(
    'etcd_server_leader_changes_seen_total',
    'Heads that this server has seen.',
    () => heads,
  );
  metrics.histogram(
    'etcd_disk_wal_fsync_duration_seconds',
    'The time that a write of the log takes, with its sync.',
    () => [{ histogram: node.meter.syncs }],
  );
}

async function openRoles(parts: ServerParts): Promise<Roles> {
  const { flags, address, telemetry, handshake, tls } = parts;
  const dirs = await roleFolders(flags.dataDir);
  const { log } = telemetry;
  const { listen, peerListen, http } = flags;
  const clients = { '--listen': listen, '--http': http };
  const addresses = { clients, processes: { '--peer-listen': peerListen } };
  checkOpenAddress(addresses, flags, { refuses: !(await hasStore(dirs.node)), log });
  await warnIfReadable(flags.dataDir, log);
  const ask = askStatus(systemClock, handshake);
  const place = await findPlace({ flags, address, dir: dirs.coordinator, log, handshake, ask });
  const decider = await startOwnDecider(parts, place, dirs.coordinator);
  const members = decider?.raft.status.group.members ?? [];
  const known = [...place.coordinators, ...members.map((m) => m.address)];
  const coordinators = [...new Set(known)];
  const node = await openOwnNode(parts, dirs.node, coordinators);
  const proxy = openProxyWith({
    flags: { ...flags, coordinators },
    telemetry: telemetryOfRole(telemetry, 'proxy', flags.id),
    tls,
    ...connected(parts),
    near: {
      ...{ node: node.flags.id, address, areHere: true },
      ...(decider && coordinatorsNear(decider, coordinators)),
    },
  });
  return { decider, node, proxy };
}

async function startOwnDecider(
  parts: ServerParts,
  { folder, founders, coordinators }: ServerPlace,
  dataDir: string,
): Promise<Decider | undefined> {
  if (folder === undefined) return undefined;
  const { flags, address, telemetry, handshake, tls, local } = parts;
  const { id } = folder;
  const { initialCluster: _, join: __, ...rest } = flags;
  const others = coordinators.filter((other) => other !== address);
  const isFounder = founders.size > 0;
  const opened = await openVote({
    flags: { ...rest, id, dataDir, ...(isFounder ? {} : { join: others }) },
    ...{ address, founders, folder, handshake, tls },
    remedy: `If the disk of ${flags.id} is lost or damaged, remove ${dataDir} and start ${flags.id} once with --replace ${flags.id}`,
    telemetry: telemetryOfRole(telemetry, 'coordinator', id),
  });
  const decider = startDecider(await startVoter(opened, connected(parts).connections));
  local.serve(address, CoordinatorService.heartbeat, decider.decider.acceptHeartbeat);
  local.serve(address, CoordinatorService.watchViews, decider.decider.acceptWatch);
  return decider;
}

async function openOwnNode(
  { flags, address, telemetry }: ServerParts,
  dataDir: string,
  coordinators: readonly string[],
): Promise<OpenNode> {
  const folder = await openFolder('node', { id: flags.id, dataDir, keepsId: true });
  const { id } = folder;
  return {
    flags: { ...flags, id, dataDir, coordinators, advertise: address, join: true },
    telemetry: telemetryOfRole(telemetry, 'node', id),
    folder,
    meter: new NodeMeter(),
    fatal: fatal(telemetry.log),
  };
}

/** host:port of every coordinator, the own one first, as they come and go; and of the coordinators that show the proxy their views. */
function coordinatorsNear(
  { raft, own }: Decider,
  named: readonly string[],
): Required<Pick<NearRoles, 'coordinators$' | 'watched$'>> {
  const coordinators$ = raft.status$.pipe(
    map(({ group }) => group),
    distinctUntilChanged(),
    map(({ members }) => [
      ...new Set([own.address, ...members.map(({ address }) => address), ...named]),
    ]),
  );
  const watched$ = raft.status$.pipe(
    map(({ leader }) => leader !== undefined),
    distinctUntilChanged(),
    // A coordinator that has a leader learns each view at once, so the others need not repeat it here.
    switchMap((isLed) => (isLed ? of([own.address]) : coordinators$)),
  );
  return { coordinators$, watched$ };
}
