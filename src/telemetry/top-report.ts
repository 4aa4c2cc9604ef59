/* The console imports this file, so it loads nothing of Node. */
import type { SilentProcess } from '../gen/keychaindb/v1/telemetry.js';
import type { Measure, Weights } from './heavy-hitters.js';
import type { Client } from './load.js';

export const topOrders = ['time', 'requests', 'bytes'] as const;
export type TopOrder = (typeof topOrders)[number];
export const topLimitDefault = 10;

export const measureOf: Readonly<Record<TopOrder, Measure>> = {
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
