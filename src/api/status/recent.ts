import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type {
  PastElection,
  PastLag,
  RecentChangesResponse,
} from '../../gen/keychaindb/v1/server.js';
import { roleOf } from '../../model/view.js';
import { type Rates, ratesOfSlots, slotMs, type TrafficSlot } from '../../telemetry/traffic.js';
import { stateName } from '../../telemetry/view-spans.js';
import { type PausesReport, pausesReport } from './pauses.js';
import type { NodeRow } from './report.js';

/** GET /v1/recent. Times are milliseconds since 1970, and each list has the oldest first. */
export interface RecentReport extends PausesReport {
  /** By the clock of the server that answers. */
  readonly now: number;
  readonly views: readonly { readonly at: number; readonly nodes: readonly PastNode[] }[];
  readonly elections: readonly PastElection[];
  readonly lags: readonly PastLag[];
  /** At this server, since its start. */
  readonly rates: readonly (Rates & { readonly at: number })[];
}

export type PastNode = Pick<NodeRow, 'id' | 'state' | 'role' | 'spare' | 'drained'>;

/** @param changes of each coordinator that has answered */
export function recentReport(
  changes: readonly (RecentChangesResponse & { readonly arrivedAt?: number })[],
  traffic: readonly TrafficSlot[],
  now: number,
): RecentReport {
  // The time of a view from a snapshot can be too early. A coordinator that was cut off hears of an election too late.
  const views = changes.flatMap((each) => each.views).sort((a, b) => a.at - b.at);
  const elections = changes.flatMap((each) => each.elections).sort((a, b) => b.at - a.at);
  return {
    now,
    views: lastOfEach(views, ({ view }) => view?.epoch ?? 0).flatMap(({ at, view }) =>
      view === undefined || view.members.length === 0 ? [] : { at, nodes: nodesOf(view) },
    ),
    elections: lastOfEach(elections, ({ term }) => term),
    lags: lastOfEach(
      changes.flatMap((each) => each.lags),
      ({ at }) => Math.floor(at / slotMs),
    ),
    rates: ratesOfSlots(traffic),
    ...pausesReport(
      changes.flatMap(({ pauses, arrivedAt = now }) => (pauses ? { ...pauses, arrivedAt } : [])),
    ),
  };
}

/** The last item with each number, in the order of the numbers. */
function lastOfEach<Item>(items: readonly Item[], numberOf: (item: Item) => number): Item[] {
  const byNumber = new Map(items.map((item) => [numberOf(item), item]));
  return [...byNumber.values()].sort((a, b) => numberOf(a) - numberOf(b));
}

function nodesOf({ members, others }: View): readonly PastNode[] {
  return [...members, ...others].map((member) => {
    const { id, spare, drained } = member;
    return {
      id,
      state: stateName(member.state),
      role: roleOf(member, { members }),
      spare,
      drained,
    };
  });
}
