import { KeychainError, reasonStatus } from '../base/errors.js';
import type { Timing } from '../base/timing.js';
import { CoordinatorService } from '../gen/keychaindb/v1/coordinator.js';
import type { Handshake } from '../rpc/handshake.js';
import { type Definition, type Method, stream, unary } from '../rpc/method.js';
import { repeatingViews } from '../rpc/streams/view-streams.js';
import {
  type ViewChange,
  type ViewChanges,
  viewChangeMethods,
  viewChanges,
} from '../rpc/view-changes.js';
import type { RequestMeter } from '../telemetry/request-meter.js';
import type { Copies } from './copies.js';
import type { CoordinatorHandle } from './runtime.js';
import { answerHello, removeServer, type ServerChangeParts } from './server-changes.js';

export interface CoordinatorParts extends Omit<ServerChangeParts, 'operator'> {
  readonly coordinator: CoordinatorHandle;
  readonly copies: Copies;
  readonly meter: RequestMeter;
  readonly handshake: Pick<Handshake, 'refused' | 'cluster' | 'keys' | 'peers'>;
  readonly timing: Timing;
}

const service = CoordinatorService;

/** The Coordinator service. Any coordinator answers every method. */
export function coordinatorMethods(parts: CoordinatorParts): readonly Method[] {
  const { coordinator, group, copies, clock, handshake, timing } = parts;
  const { operator } = coordinator;
  const counted = countedMethods(parts);
  /** A method that changes something. Its response is empty. */
  const change = <Request>(
    definition: Definition<Request, object>,
    run: (request: Request, timeoutMs: number) => Promise<void>,
  ): Method => counted(definition, (request, ms) => run(request, ms).then(() => ({})));
  const changes: ViewChanges = operator;
  const viewChange = <Name extends ViewChange>(name: Name): Method =>
    change(viewChangeMethods[name], (request, ms) => changes[name](request, ms));
  const views = repeatingViews((channel) => coordinator.acceptWatch(channel), {
    clock,
    silenceMs: timing.detectionMs,
    newest: () => coordinator.currentView,
  });

  return [
    counted(service.getMembers, async ({ stale }, ms) => {
      if (!stale) await group.settleReads(ms);
      return { view: coordinator.members() };
    }),
    counted(service.removeMember, async (request, ms) => {
      await removeServer({ ...parts, operator }, request, ms);
      return { isComplete: true };
    }),
    counted(service.hello, (request, ms) => answerHello({ ...parts, operator }, request, ms)),
    ...viewChanges.map(viewChange),
    change(service.joinCluster, ({ id, address }, ms) => group.join(id, address, ms)),
    change(service.removeFromCluster, ({ id }, ms) => group.remove(id, ms)),
    counted(service.transferLeadership, async ({ id }, ms) => ({
      leader: await group.transfer(id, ms),
    })),
    counted(service.chainStatus, async () => ({
      ...coordinator.chainStatus(),
      refused: handshake.refused,
      strangers: handshake.cluster.strangers,
    })),
    counted(service.clusterStatus, async ({ local, caller }) => ({
      isCopy: copies.heard(caller),
      standby: coordinator.standby(),
      ...(await group.status(local)),
    })),
    counted(service.snapshotCluster, (_request, ms) => group.snapshot(ms)),
    stream(service.watchViews, (_call, channel) => views(channel)),
    stream(service.heartbeat, (_call, channel) => coordinator.acceptHeartbeat(channel)),
  ];
}

/** Makes methods that count their responses and durations: `GetMembers` under the name `get_members`. */
function countedMethods({ clock, meter }: CoordinatorParts) {
  return <Request, Response>(
    definition: Definition<Request, Response>,
    run: (request: Request, timeoutMs: number) => Promise<NoInfer<Response>>,
  ): Method => {
    const name = definition.path
      .replace(/^.*\//, '')
      .replace(/\B[A-Z]/g, '_$&')
      .toLowerCase();
    return unary(definition, async (call, request) => {
      const from = clock.monotonic();
      let reason = '';
      try {
        return await run(request, call.timeoutMs);
      } catch (error) {
        reason = KeychainError.from(error).reason;
        throw error;
      } finally {
        meter.observe(name, reasonStatus(reason), reason, clock.monotonic() - from);
      }
    });
  };
}
