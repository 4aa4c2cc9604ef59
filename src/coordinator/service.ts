import type { handleUnaryCall, ServerUnaryCall } from '@grpc/grpc-js';
import type { Clock } from '../base/clock.js';
import { KeychainError, reasonStatus } from '../base/errors.js';
import { deadlineMsDefault, deadlineMsMax } from '../base/limits.js';
import type { Timing } from '../base/timing.js';
import type { CoordinatorServer } from '../gen/keychaindb/v1/coordinator.js';
import { serveBidi, serveServerStream } from '../net/dial/connections.js';
import { answer } from '../net/grpc/grpc-answer.js';
import type { Handshake } from '../net/grpc/handshake.js';
import type { RequestMeter } from '../telemetry/request-meter.js';
import { repeatingViews } from '../wire/view-streams.js';
import type { CoordinatorGroup } from './group.js';
import type { CoordinatorHandle } from './runtime.js';

/** Milliseconds by which an answer is sent before the caller's deadline, so that it still arrives. */
const answerEarlyMs = 50;

/** The Coordinator service of one coordinator. Any coordinator answers every verb. */
export function coordinatorService(
  coordinator: CoordinatorHandle,
  group: CoordinatorGroup,
  clock: Clock,
  meter: RequestMeter,
  handshake: Handshake,
  { detectionMs: silenceMs }: Timing,
): CoordinatorServer {
  const verb = countedVerbs(clock, meter);
  /** Serves a verb that changes something. Its answer is empty. */
  const change = <Request>(
    name: string,
    run: (request: Request, timeoutMs: number) => Promise<void>,
  ): handleUnaryCall<Request, Record<string, never>> =>
    verb(name, async (request, timeoutMs) => {
      await run(request, timeoutMs);
      return {};
    });
  return {
    getMembers: verb('get_members', async ({ stale }, timeoutMs) => {
      if (!stale) await group.settleReads(timeoutMs);
      return { view: coordinator.members() };
    }),
    addMember: change('add_member', (request, timeoutMs) =>
      coordinator.operator.addMember(request, timeoutMs),
    ),
    removeMember: change('remove_member', (request, timeoutMs) =>
      coordinator.operator.removeMember(request, timeoutMs),
    ),
    drainMember: change('drain_member', (request, timeoutMs) =>
      coordinator.operator.drainMember(request, timeoutMs),
    ),
    reorderChain: change('reorder_chain', (request, timeoutMs) =>
      coordinator.operator.reorderChain(request, timeoutMs),
    ),
    recoverChain: change('recover_chain', (request, timeoutMs) =>
      coordinator.operator.recoverChain(request, timeoutMs),
    ),
    setChainLength: change('set_chain_length', (request, timeoutMs) =>
      coordinator.operator.setChainLength(request, timeoutMs),
    ),
    joinCluster: change('join_cluster', ({ id, address }, timeoutMs) =>
      group.join(id, address, timeoutMs),
    ),
    removeFromCluster: change('remove_from_cluster', ({ id }, timeoutMs) =>
      group.remove(id, timeoutMs),
    ),
    transferLeadership: verb('transfer_leadership', async ({ id }, timeoutMs) => ({
      leader: await group.transfer(id, timeoutMs),
    })),
    chainStatus: verb('chain_status', async () => ({
      ...coordinator.chainStatus(),
      refused: handshake.refused,
    })),
    clusterStatus: verb('cluster_status', ({ local }) => group.status(local)),
    snapshotCluster: verb('snapshot_cluster', (_request, timeoutMs) => group.snapshot(timeoutMs)),
    watchViews: serveServerStream(
      repeatingViews(coordinator.acceptWatch, { clock, silenceMs, newest: () => coordinator.view }),
    ),
    heartbeat: serveBidi(coordinator.acceptHeartbeat),
  };
}

/** Serves single verbs, and counts their answers with their durations. */
function countedVerbs(clock: Clock, meter: RequestMeter) {
  return <Request, Response>(
    name: string,
    run: (request: Request, timeoutMs: number) => Promise<Response>,
  ): handleUnaryCall<Request, Response> =>
    (call, callback) => {
      const done = run(call.request, timeoutOf(call, clock));
      const from = clock.monotonic();
      const count = (reason: string): void =>
        meter.observe(name, reasonStatus(reason), reason, clock.monotonic() - from);
      done.then(
        () => count(''),
        (error: unknown) => count(KeychainError.from(error).reason),
      );
      answer(done, callback);
    };
}

function timeoutOf(call: ServerUnaryCall<unknown, unknown>, clock: Clock): number {
  const deadline = call.getDeadline();
  const at = typeof deadline === 'number' ? deadline : deadline.getTime();
  if (!Number.isFinite(at)) return deadlineMsDefault;
  return Math.min(Math.max(1, at - clock.wall() - answerEarlyMs), deadlineMsMax);
}
