import { type RecentReport, recentReport } from '../../api/status/recent.js';
import { type Cancel, type Clock, every } from '../../base/clock.js';
import type { RecentChanges } from '../../coordinator/recent-changes.js';
import type { CoordinatorHandle } from '../../coordinator/runtime.js';
import { ServerService } from '../../gen/keychaindb/v1/server.js';
import { type Method, unary } from '../../rpc/method.js';
import type { RequestMeter } from '../../telemetry/request-meter.js';
import { slotMs } from '../../telemetry/traffic.js';
import { askAll } from '../ask-all.js';
import type { Host } from '../host.js';

/** A coordinator that does not answer in this time, or lacks the method, adds nothing. */
const timeoutMs = 1_000;

/** The last hour: views, elections and pauses from the coordinators at these addresses, and the traffic of this server. */
export async function askRecent(
  host: Host,
  coordinators: readonly string[],
): Promise<RecentReport> {
  const { network, clock, siblings, telemetry } = host;
  const answers = await askAll(coordinators, async (address) => ({
    ...(await network.call(address, ServerService.recentChanges, {}, { timeoutMs })),
    arrivedAt: clock.wall(),
  }));
  const traffic = (await siblings?.traffic()) ?? telemetry.traffic.slots;
  return recentReport(answers, traffic, clock.wall());
}

/** Samples by the wall clock, which all workers of a server share. A timer may fire early, so it waits at least half a slot. */
export function sampleTraffic({ clock, telemetry }: Host, meter: RequestMeter): Cancel {
  const wait = (): Cancel =>
    clock.after(1.5 * slotMs - ((clock.wall() + slotMs / 2) % slotMs), () => {
      telemetry.traffic.sample(meter, clock.wall());
      cancel = wait();
    });
  let cancel = wait();
  return () => cancel();
}

export function sampleLags(
  recent: RecentChanges,
  coordinator: CoordinatorHandle,
  clock: Clock,
): Cancel {
  return every(clock, slotMs, () => recent.nodesSeen(coordinator.nodes(), clock.wall()));
}

export function recentMethod(recent: RecentChanges, clock: Clock): Method {
  return unary(ServerService.recentChanges, async () => ({
    ...recent.until(clock.wall()),
    pauses: recent.pauses.until(clock.monotonic()),
  }));
}
