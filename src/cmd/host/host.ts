import { readdir } from 'node:fs/promises';
import type { Socket } from 'node:net';
import { Subject } from 'rxjs';
import type { Cancel, Clock } from '../../base/clock.js';
import { every, systemClock } from '../../base/clock.js';
import { descriptorsMax, systemUsage } from '../../base/process-usage.js';
import { systemRandom } from '../../base/random.js';
import { RareNotice } from '../../base/rare-notice.js';
import { version } from '../../base/version.js';
import { SocketNetwork } from '../../net/dial/network.js';
import type { Endpoint, Listener } from '../../net/http/endpoint.js';
import { listen } from '../../net/listener.js';
import { Handshake } from '../../rpc/handshake.js';
import { RequestMemory } from '../../rpc/request-memory.js';
import { ResponseMemory } from '../../rpc/response-budget.js';
import { type ProtocolVersion, protocolVersion } from '../../rpc/streams/protocol-version.js';
import type { ProcessHost, ProcessTelemetry } from '../../server/host.js';
import { startAuditLog } from '../../telemetry/audit-log.js';
import { CollectorExporter } from '../../telemetry/exporter.js';
import { RecentLoad } from '../../telemetry/load.js';
import { startLog } from '../../telemetry/log.js';
import { Metrics, type MetricTable } from '../../telemetry/metrics.js';
import { tracingSettings } from '../../telemetry/otel-settings.js';
import { Traces } from '../../telemetry/traces.js';
import { Traffic } from '../../telemetry/traffic.js';
import { WallTime } from '../../telemetry/wall-time.js';
import type { WarnedFlags } from '../flags/doubtful-input.js';
import { isPlain } from '../flags/flag-input.js';
import type { TelemetryFlags } from '../flags/role-flags.js';
import { clientAuthOf, type TlsFlags, tlsFilesOf } from '../flags/tls-flags.js';
import { fatal } from '../terminal/process.js';
import { tuneV8 } from '../v8/tuning.js';
import { ConnectionLimit } from './connection-limit.js';
import { directories } from './directories.js';
import { type ExtraListenFlags, listenForClients } from './extra-addresses.js';
import { untilOwnAddress } from './own-address.js';
import { holdOwnFiles } from './own-files.js';
import { healthMetrics, processHealth } from './process-health.js';
import { startTls } from './process-tls.js';

export interface HostOptions {
  readonly role: 'coordinator' | 'node' | 'proxy' | 'server';
  readonly flags: TelemetryFlags &
    ExtraListenFlags &
    WarnedFlags &
    TlsFlags & { readonly id: string; readonly detectionMs?: number };
  /** The number of this process, if several processes share the id. */
  readonly worker?: number | undefined;
  /** The id of the server whose worker this process is. */
  readonly server?: string | undefined;
  /** The protocol version that the process names. */
  readonly protocol?: ProtocolVersion | undefined;
}

/** The host of a real process: its sockets, disks, clock, certificates and log. Rejects with BAD_REQUEST. */
export async function realHost(
  options: HostOptions,
): Promise<ProcessHost & { readonly network: SocketNetwork }> {
  tuneV8('server');
  const { role, flags, protocol = protocolVersion } = options;
  holdOwnFiles(role);
  const telemetry = startTelemetry(options);
  const { log, metrics } = telemetry;
  const [clock, random] = [systemClock, systemRandom];
  const handshake = new Handshake({
    process: `${role} ${flags.id}`,
    clock,
    version: protocol,
    usesKey: tlsFilesOf(flags).processes === undefined || flags.acceptPlain === true,
    refused: ({ process, version, message, remedy }) =>
      log.error({ reason: 'VERSION_UNKNOWN', process, version }, `${message}; ${remedy}`),
  });
  const tls = await startTls(flags, telemetry, handshake);
  metrics.gauge(
    'keychaindb_peers_refused',
    'Processes that speak another major version of the protocol: nothing is exchanged with them.',
    () => handshake.refused.length,
  );
  metrics.gauge(
    'keychaindb_strangers',
    'Processes of other clusters that this one met lately.',
    () => handshake.cluster.strangers.length,
  );
  const memory = { requests: new RequestMemory(clock), responses: new ResponseMemory(clock) };
  metrics.queues(() => [
    { name: 'arriving_bytes', length: memory.requests.bytes, limit: memory.requests.limit },
    { name: 'unfetched_bytes', length: memory.responses.bytes, limit: memory.responses.limit },
  ]);
  const warn = (text: string): void => log.warn(text);
  if (isFirstProcess(options)) for (const warning of flags.flagWarnings ?? []) warn(warning);
  const connections = new ConnectionLimit(descriptorsMax(), clock, warn);
  const certificates = [tls.clients, tls.processes].flatMap((each) => each?.certificates ?? []);
  const { health, reserveHeap } = processHealth({ clock, connections, certificates });
  metrics.table(healthMetrics, health);
  const listenAt = async (endpoint: Endpoint, lacksTls = false): Promise<Listener> => {
    const { address, flag } = endpoint;
    await untilOwnAddress({ address, flag, clock, warn });
    const from = endpoint.operators === undefined ? 'process' : 'client';
    const admits = (socket: Socket): boolean => connections.admits(socket, from);
    const security = endpoint.operators === undefined ? tls.processes : tls.clients;
    return listen({
      ...endpoint,
      memory,
      random,
      handshake,
      security: lacksTls ? undefined : security,
      admits,
    });
  };
  return {
    clock,
    random,
    health,
    reserveHeap,
    usage: systemUsage,
    network: new SocketNetwork(handshake, tls.connector),
    handshake,
    memory,
    directories,
    life$: new Subject(),
    storeDiscarded: meteredDiscards(metrics),
    telemetry,
    hasPeerTls: tls.processes !== undefined,
    unnamedPeers: tls.unnamed,
    hasClientTls: tls.clients !== undefined && !isPlain(flags, '--listen'),
    clientAuth: clientAuthOf(flags),
    listen: (endpoint) =>
      endpoint.operators === undefined
        ? listenAt(endpoint)
        : listenForClients(endpoint, flags, listenAt),
    fatal: fatal(log),
  };
}

/** Of the processes that one command starts, only this one warns about their common settings. */
function isFirstProcess({ server, worker }: Pick<HostOptions, 'server' | 'worker'>): boolean {
  return server === undefined && (worker ?? 1) === 1;
}

/** Milliseconds since 1970. It outlasts a host, because a repair may restart the server within its process. */
let discardedAt = 0;

/** A peer repairs a small store between two scrapes, and the bad disk would go unnoticed. */
function meteredDiscards(metrics: Metrics): (at: number) => void {
  metrics.gauge(
    'keychaindb_store_discarded_timestamp_seconds',
    'When this process last gave up a damaged store; 0: never.',
    () => discardedAt / 1_000,
  );
  return (at) => {
    discardedAt = at;
  };
}

/** The alerts compare with these. */
const limitMetrics: MetricTable<HostOptions['flags']> = {
  detection_seconds: [
    'The value of --detection-ms.',
    (flags) => flags.detectionMs && flags.detectionMs / 1_000,
  ],
  slow_write_seconds: ['The value of --slow.', (flags) => flags.slow / 1_000],
};

function startTelemetry({ role, flags, worker, server }: HostOptions): ProcessTelemetry {
  const { id } = flags;
  const service = `keychaindb-${role}`;
  const instance = worker === undefined ? id : `${id}/${worker}`;
  const own = { service, instance, server: role === 'server' ? id : server };
  let lostLines = 0;
  const log = startLog(own, flags.logLevel, () => {
    lostLines += 1;
  });
  const { traceContent, slow } = flags;
  const { collector, sampler, warnings } = tracingSettings(flags, process.env);
  if (isFirstProcess({ worker, server })) for (const warning of warnings) log.warn(warning);
  const otlp = collector?.url;
  const exporter =
    collector &&
    new CollectorExporter({
      queueMax: collector.queueMax,
      start: async (sent) => {
        const { startSdk } = await import('../../telemetry/sdk.js');
        return startSdk(collector, { own, version: version() }, sent);
      },
      clock: systemClock,
      losing: (isLosing, why) => {
        if (isLosing) log.warn({ otlp, why }, 'spans are lost: the data path does not wait');
        else log.info({ otlp }, 'the collector takes spans again');
      },
    });
  let stopWatching: Cancel = () => undefined;
  const traces = new Traces(own, exporter);
  const metrics = Metrics.ofProcess({ service, instance: id }, version(), traces);
  metrics.counter(
    'keychaindb_log_lines_lost_total',
    'Lines of the log that could not be written.',
    () => lostLines,
  );
  metrics.table(limitMetrics, () => flags);
  return {
    own,
    log,
    audit: startAuditLog(log, systemClock),
    traces,
    metrics,
    traffic: new Traffic(),
    load: new RecentLoad(),
    wall: new WallTime(systemClock, performance.timeOrigin),
    sampler,
    slowMs: slow,
    contentBytes: traceContent,
    begin: () => {
      stopWatching = watchDescriptors(systemClock, (text) => log.warn(text));
      exporter
        ?.begin()
        .catch((error: unknown) => log.error({ otlp }, `no spans go out: ${String(error)}`));
    },
    close: () => {
      stopWatching();
      return traces.close();
    },
  };
}

/** Milliseconds between two counts of the open file descriptors. */
const lookMs = 10_000;
/** If more than this part of the descriptors is open, a warning is logged. */
const highPart = 0.8;

/** The warning about open file descriptors; '' if enough are free. `open` undefined: none is left to count them with. */
export function descriptorsNotice(open: number | undefined, most: number): string {
  if (open !== undefined && open < highPart * most) return '';
  const count = open === undefined ? 'all' : String(open);
  return `${count} of ${most} file descriptors are open, and without one this process takes no connection and opens no file: raise the limit (ulimit -n, LimitNOFILE), or look for clients that leave connections open`;
}

/** Warns at most once a minute while few descriptors are left. A system without /proc is not watched. */
export function watchDescriptors(clock: Clock, warn: (text: string) => void): Cancel {
  const notice = new RareNotice(warn);
  const most = descriptorsMax();
  let isLooking = false;
  const look = async (): Promise<void> => {
    const text = descriptorsNotice(await openNow(), most);
    if (text !== '') notice.say(text, clock.monotonic());
  };
  return every(clock, lookMs, () => {
    if (isLooking) return;
    isLooking = true;
    look()
      .catch(() => undefined)
      .finally(() => {
        isLooking = false;
      });
  });
}

async function openNow(): Promise<number | undefined> {
  try {
    return (await readdir('/proc/self/fd')).length;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EMFILE') return undefined;
    throw error;
  }
}
