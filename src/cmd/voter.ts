import { pause, systemClock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { systemRandom } from '../base/random.js';
import { commandLine } from '../base/shell-command.js';
import { RegistryMachine } from '../coordinator/registry-machine.js';
import { askStatus } from '../coordinator/status-call.js';
import { RaftService } from '../gen/keychaindb/v1/raft.js';
import { type DataFolder, formatOfRecords } from '../log/data-folder.js';
import type { EventLog } from '../log/event-log.js';
import { openLog } from '../log/open-log.js';
import { Connections } from '../net/dial/connections.js';
import { dialStream } from '../net/dial/framed-dialer.js';
import type { Handshake } from '../net/grpc/handshake.js';
import { isBlank, readDurable } from '../raft/durable-record.js';
import { type RaftHandle, startRaft } from '../raft/runtime.js';
import { currentGroup } from '../raft/state.js';
import { tcpProber } from '../wire/probe.js';
import { protocolVersion } from '../wire/protocol-version.js';
import type { CoordinatorFlags } from './flags/coordinator-flags.js';
import { dialableAddress, timingOf } from './flags/options.js';
import { startHandshake } from './handshake.js';
import { type ProcessTls, startTls } from './host/process-tls.js';
import { openFolder, warnIfReadable } from './host/role-folder.js';
import { type ProcessTelemetry, startTelemetry } from './host/telemetry.js';
import { admission, type FreshCoordinator, refuseLostFolder, refuseTwin } from './lost-folder.js';
import { checkOpenAddress } from './open-address.js';
import { fatal } from './terminal/process.js';

/** A removed coordinator exits after this time: the request for its removal may have come through it, and waits for the answer. */
const removedExitMs = 1_000;

/** A coordinator that has opened its log, and may vote with it. */
export interface OpenCoordinator {
  readonly flags: CoordinatorFlags;
  /** What the other coordinators know it by. */
  readonly own: FreshCoordinator;
  readonly telemetry: ProcessTelemetry;
  readonly folder: DataFolder;
  readonly log: EventLog;
  readonly handshake: Handshake;
  readonly tls: ProcessTls;
  /** Ends the process. */
  readonly fatal: (error: unknown) => void;
}

/** A coordinator that takes part in the Raft group. */
export interface Voter extends OpenCoordinator {
  readonly connections: Connections;
  readonly raft: RaftHandle;
  /** The machine that `raft` applies to. */
  readonly registry: RegistryMachine;
}

export async function openCoordinator(flags: CoordinatorFlags): Promise<OpenCoordinator> {
  const { id } = flags;
  const founders = foundersOf(flags);
  const advertise = founders.get(id) ?? flags.advertise;
  const address = dialableAddress({ listen: flags.listen, advertise });
  const telemetry = startTelemetry('coordinator', id, flags);
  const { listen, http } = flags;
  const own = { '--listen': listen, '--http': http };
  checkOpenAddress({ clients: {}, processes: own }, flags, telemetry);
  await warnIfReadable(flags.dataDir, telemetry.log);
  const folder = await openFolder('coordinator', flags);
  const tls = startTls(flags, telemetry);
  const handshake = startHandshake('coordinator', id, telemetry, protocolVersion, tls);
  const remedy = `Replace it: ${commandLine(['cluster', 'remove'], [id])}, then start another one under a new --id, with an empty --data-dir and --join`;
  return openVote({ flags, address, founders, remedy, telemetry, folder, handshake, tls });
}

/** A coordinator before its log is opened. */
export interface CoordinatorParts
  extends Pick<OpenCoordinator, 'flags' | 'telemetry' | 'folder' | 'handshake' | 'tls'>,
    Pick<FreshCoordinator, 'address' | 'founders' | 'remedy'> {}

/** Opens the log of a coordinator. Rejects if the log is damaged, or if this coordinator must not vote with it. */
export async function openVote(parts: CoordinatorParts): Promise<OpenCoordinator> {
  const { flags, address, founders, remedy, telemetry, folder, handshake, tls } = parts;
  const die = fatal(telemetry.log);
  const log = await openUndamaged(folder, flags.id, remedy, die);
  const ask = askStatus(systemClock, handshake);
  const own = { ...flags, address, founders, remedy, ask };
  await refuseSecondVote(own, log);
  return { flags, own, telemetry, folder, log, handshake, tls, fatal: die };
}

/** The founders of the group; empty if this coordinator joins a running group. */
function foundersOf({ id, initialCluster, join }: CoordinatorFlags): ReadonlyMap<string, string> {
  if ((initialCluster === undefined) === (join === undefined)) {
    throw new KeychainError(
      'BAD_REQUEST',
      'one of --initial-cluster (the first coordinators) and --join (one more) is wanted',
    );
  }
  if (initialCluster === undefined) return new Map();
  if (!initialCluster.has(id)) {
    throw new KeychainError('BAD_REQUEST', `--initial-cluster does not name ${id} (--id)`);
  }
  return initialCluster;
}

async function openUndamaged(
  { engine, dir }: DataFolder,
  id: string,
  remedy: string,
  die: (error: unknown) => void,
): Promise<EventLog> {
  const { log, damage } = await openLog({ engine, fatal: die });
  if (damage === undefined) return log;
  await engine.close();
  throw new KeychainError(
    'CORRUPT',
    `the log in ${dir} is damaged (${damage.kind}): ${damage.message}. ${id} votes no more with it, and never again with an empty folder. ${remedy}`,
  );
}

/** Rejects, and closes the log, if this id has voted with a folder that is lost, or votes in another process. */
async function refuseSecondVote(own: FreshCoordinator, log: EventLog): Promise<void> {
  const durable = await readDurable(log);
  const known = currentGroup(durable).group.members.find((m) => m.id === own.id)?.address ?? '';
  try {
    await (isBlank(durable) ? refuseLostFolder(own) : refuseTwin(own, known));
  } catch (error) {
    await log.close();
    throw error;
  }
}

export async function startVoter(
  opened: OpenCoordinator,
  connections = new Connections(opened.handshake),
): Promise<Voter> {
  const { flags, own, telemetry, folder, log, fatal } = opened;
  const { id, address, founders } = own;
  const registry = new RegistryMachine();
  const raft = await startRaft({
    id,
    address,
    founders,
    admission: () => admission(own, systemClock, (message) => telemetry.log.warn({}, message)),
    clusterId: () => folder.clusterId,
    clock: systemClock,
    random: systemRandom,
    timing: timingOf(flags),
    log,
    dialer: dialStream(connections, 'raft', RaftService.messages),
    prober: tcpProber,
    machine: registry,
    snapshotEntries: flags.snapshotEntries,
    keptEntries: flags.keptEntries,
    fatal,
  });
  registry.state$.subscribe(({ clusterId, view }) => {
    if (clusterId.byteLength > 0) folder.bindCluster(clusterId).catch(fatal);
    if (view.records > 0) raiseRecords(folder, view.records).catch(fatal);
  });
  void raft.removed.then(async () => {
    await pause(systemClock, removedExitMs);
    const message = `${id} votes no more: another coordinator says that it was removed. If \`keychaindb cluster members\` does not name it, start another one under a new --id with an empty --data-dir`;
    fatal(new KeychainError('MEMBER_REMOVED', message));
  });
  return { ...opened, connections, raft, registry };
}

/** Marks the folder for records of a level. Resolves when the mark is on the disk. */
export function raiseRecords(folder: DataFolder, records: number): Promise<void> {
  return folder.raiseFormat(formatOfRecords(records));
}
