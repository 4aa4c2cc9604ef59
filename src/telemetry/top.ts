import type { GetLoadResponse, SilentProcess } from '../gen/keychaindb/v1/telemetry.js';
import { type Measure, noWeights, type Weights } from './heavy-hitters.js';
import { type Client, sumOfLoads } from './load.js';

export const topOrders = ['time', 'requests', 'bytes'] as const;
export type TopOrder = (typeof topOrders)[number];
export const topLimitDefault = 10;

const measureOf: Readonly<Record<TopOrder, Measure>> = {
  time: 'milliseconds',
  requests: 'requests',
  bytes: 'bytes',
};

/** `keychaindb top -o json` and GET /v1/top: the last minute. Each list has the heaviest first. */
export interface TopReport {
  readonly by: TopOrder;
  /** Of all clients, also of those that no list shows. */
  readonly total: Weights;
  readonly clients: readonly (Client & Weights)[];
  readonly prefixes: readonly ({ readonly prefix: string } & Weights)[];
  /** The servers and proxies that are counted. */
  readonly servers: readonly ({ readonly id: string } & Weights)[];
  readonly silent: readonly SilentProcess[];
}

/** The part of the total, 0 to 1, that a row has in the measure of the report. */
export function shareOf(row: Weights, { by, total }: TopReport): number {
  return Math.min(1, row[measureOf[by]] / total[measureOf[by]] || 0);
}

/** A process counts once, however many of the answers have it. */
export function topReport(
  answers: readonly GetLoadResponse[],
  by: TopOrder = 'time',
  limit: number = topLimitDefault,
): TopReport {
  const loads = byProcess(answers.flatMap(({ processes }) => processes));
  const silent = byProcess(answers.flatMap((answer) => answer.silent));
  const { total, clients, prefixes } = sumOfLoads([...loads.values()]);
  const measure = measureOf[by];
  const ordered = <Row extends Weights>(rows: readonly Row[]): Row[] =>
    rows.toSorted((a, b) => b[measure] - a[measure]);
  const prefixRows = prefixes.map(({ prefix, weights }) => ({ prefix, ...rounded(weights) }));
  return {
    by,
    total: rounded(total),
    clients: ordered(
      clients.map(({ weights, ...client }) => ({ ...client, ...rounded(weights) })),
    ).slice(0, limit),
    prefixes: ordered(withoutRepeats(prefixRows)).slice(0, limit),
    servers: ordered([...loads].map(([id, load]) => ({ id, ...rounded(load.total) }))),
    silent: [...silent.values()].filter(({ process }) => !loads.has(process)),
  };
}

function byProcess<Item extends { readonly process: string }>(
  items: readonly Item[],
): ReadonlyMap<string, Item> {
  return new Map(items.map((item) => [item.process, item]));
}

function rounded({ requests, bytes, milliseconds }: Weights = noWeights()): Weights {
  return { requests, bytes, milliseconds: Math.round(milliseconds * 10) / 10 };
}

/** Leaves out `/registry/` if all of its load is that of `/registry/pods/`. */
function withoutRepeats(rows: TopReport['prefixes']): TopReport['prefixes'] {
  const byPrefix = new Map(rows.map((row) => [row.prefix, row]));
  const repeated = new Set<unknown>();
  for (const { prefix, requests, bytes } of rows) {
    const parent = byPrefix.get(/^.[^/:]*[/:](?=.)/su.exec(prefix)?.[0] ?? '/');
    if (parent?.requests === requests && parent.bytes === bytes) repeated.add(parent);
  }
  return rows.filter((row) => !repeated.has(row));
}
