import { type Cancel, systemClock } from '../base/clock.js';
import { systemRandom } from '../base/random.js';
import { commandLine } from '../base/shell-command.js';
import { version } from '../base/version.js';
import { CoordinatorGroup } from '../coordinator/group.js';
import { coordinatorMetrics } from '../coordinator/metrics.js';
import { askToPrepare, preparesRecords } from '../coordinator/prepare-records.js';
import { type CoordinatorHandle, startCoordinator } from '../coordinator/runtime.js';
import { coordinatorService } from '../coordinator/service.js';
import { traceCoordinator } from '../coordinator/tracing.js';
import { CoordinatorService } from '../gen/keychaindb/v1/coordinator.js';
import { type RaftServer, RaftService } from '../gen/keychaindb/v1/raft.js';
import { TelemetryService } from '../gen/keychaindb/v1/telemetry.js';
import { watchFolder } from '../log/folder-watch.js';
import { serveBidi } from '../net/dial/connections.js';
import type { GrpcService } from '../net/grpc/grpc-service.js';
import { type GrpcListener, listen } from '../net/listener.js';
import type { RaftMember } from '../raft/raft.js';
import { RequestMeter } from '../telemetry/request-meter.js';
import { telemetryService } from '../telemetry/service.js';
import { storageMetrics } from '../telemetry/storage-metrics.js';
import { tcpProber } from '../wire/probe.js';
import type { CoordinatorFlags } from './flags/coordinator-flags.js';
import { timingOf } from './flags/options.js';
import { startHealthServer } from './health-server.js';
import { joinGroup } from './join-group.js';
import { requestMemory } from './request-memory.js';
import { announce, untilStopped } from './terminal/process.js';
import { openCoordinator, raiseRecords, startVoter, type Voter } from './voter.js';

/** Runs one coordinator until a signal stops it. */
export async function runCoordinator(flags: CoordinatorFlags): Promise<void> {
  const voter = await startVoter(await openCoordinator(flags));
  const coordinator = await listenAsCoordinator(startDecider(voter));
  // A signal may come as soon as the process says that it is ready.
  const stopped = untilStopped();
  announce(coordinator.telemetry.log, coordinator.listener.address, coordinator.http);
  beginCoordinator(coordinator);
  await stopped;
  await stopCoordinator(coordinator);
}

/** A voter that decides the views of the chain while it leads. */
export interface Decider extends Voter {
  readonly decider: CoordinatorHandle;
  readonly stopWatching: Cancel;
  readonly stopTracing: Cancel;
}

export interface ListeningCoordinator extends Decider {
  readonly listener: GrpcListener;
  /** host:port for HTTP alone, if there is one. */
  readonly http: string | undefined;
}

export function startDecider(voter: Voter): Decider {
  const { flags, own, telemetry, folder, handshake, raft, registry, fatal } = voter;
  const { id, dataDir } = flags;
  const { own: named, log, traces, wall } = telemetry;
  const askOther = askToPrepare(systemClock, handshake);
  const decider = startCoordinator({
    raft,
    registry,
    clock: systemClock,
    random: systemRandom,
    timing: timingOf(flags),
    prober: tcpProber,
    // A machine may not reach its own address from inside.
    prepareRecords: (of, records, timeoutMs) =>
      of === own.address ? raiseRecords(folder, records) : askOther(of, records, timeoutMs),
    fatal,
  });
  const stopWatching = watchFolder(dataDir, systemClock, () => {
    const message = `the files of ${id} in ${dataDir} are deleted, or their disk is gone: it votes on until it ends, and can't start again. Replace it while it runs: start another one under a new --id with --join, then ${commandLine(['cluster', 'remove'], [id])}`;
    log.error({ reason: 'CORRUPT' }, message);
  });
  const micros = () => wall.micros(systemClock.monotonic());
  const stopTracing = traceCoordinator({
    ...{ raft, coordinator: decider, own: named, traces, log, micros },
  });
  return { ...voter, decider, stopWatching, stopTracing };
}

export async function listenAsCoordinator(coordinator: Decider): Promise<ListeningCoordinator> {
  const { flags, telemetry, folder, handshake, raft, tls } = coordinator;
  const { id } = flags;
  const { log, traces, metrics } = telemetry;
  const services = offerOfCoordinator(coordinator);
  const { arriving } = requestMemory(metrics);
  const checks = () => [
    {
      name: 'leader',
      failed: raft.status.leader === undefined ? 'this coordinator knows of no leader' : '',
    },
  ];
  const http = await startHealthServer(flags.http, checks, metrics, tls.processes);
  const own = telemetryService({ id, log, traces });
  const listener = await listen({
    address: flags.listen,
    flag: '--listen',
    handshake,
    cluster: () => folder.clusterId,
    arriving,
    http1: http,
    security: tls.processes,
    services: [...services, { definition: TelemetryService, implementation: own }],
  });
  raft.status$.subscribe(({ leader }) => listener.serving(leader !== undefined));
  return { ...coordinator, listener, http: http.address };
}

/**
 * The services of a coordinator, wherever its process listens. Call this once: it defines the metrics of the coordinator,
 * too.
 */
export function offerOfCoordinator(coordinator: Decider): readonly GrpcService[] {
  const { flags, own, telemetry, folder, handshake, raft, registry, decider } = coordinator;
  const { id } = flags;
  const clock = systemClock;
  const meter = new RequestMeter();
  coordinatorMetrics(telemetry.metrics, raft, decider, meter);
  storageMetrics(telemetry.metrics, folder.engine);
  const group = new CoordinatorGroup({
    raft,
    registry,
    clock,
    version: version(),
    askStatus: own.ask,
  });
  const raftServer: RaftServer = {
    messages: serveBidi(raft.accept),
    prepareRecords: preparesRecords(id, (records) => raiseRecords(folder, records)),
  };
  const timing = timingOf(flags);
  return [
    {
      definition: CoordinatorService,
      implementation: coordinatorService(decider, group, clock, meter, handshake, timing),
    },
    { definition: RaftService, implementation: raftServer },
  ];
}

/** Call this when the coordinator listens: the leader of a running group dials a coordinator that joins. */
export function beginCoordinator(coordinator: ListeningCoordinator): void {
  const { flags, telemetry, fatal } = coordinator;
  telemetry.begin();
  if (flags.join !== undefined) joinGroup(coordinator, flags.join).catch(fatal);
}

export async function stopCoordinator(coordinator: ListeningCoordinator): Promise<void> {
  const { flags, telemetry, log, raft, decider, connections, listener } = coordinator;
  await handOver(raft, flags.electionMs);
  coordinator.stopTracing();
  coordinator.stopWatching();
  decider.close();
  await raft.close();
  connections.close();
  await listener.close();
  await log.close();
  await telemetry.close();
}

/** A leader that is told to stop hands over first, so that nobody waits for an election. */
async function handOver(raft: RaftMember, electionMs: number): Promise<void> {
  const { role, group } = raft.status;
  if (role !== 'leader' || group.members.length < 2) return;
  await raft.change({ $case: 'transfer', value: '' }, { timeoutMs: 3 * electionMs });
}
