/* The console imports this file, so it loads nothing of Node. */
import type { SilentProcess } from '../gen/keychaindb/v1/telemetry.js';
import type { Weights } from './heavy-hitters.js';
import type { Client } from './load.js';

export const topOrders = ['cost', 'time', 'requests', 'bytes'] as const;
export type TopOrder = (typeof topOrders)[number];
export const topLimitDefault = 10;

/** So many bytes take about as much of a server's CPU as a small request. */
const requestBytes = 16 << 10;

/** Time is no measure of cost: the victims of a heavy client wait longest. */
export const weightBy: Readonly<Record<TopOrder, (row: Weights) => number>> = {
  cost: ({ requests, bytes }) => requests + bytes / requestBytes,
  time: ({ milliseconds }) => milliseconds,
  requests: ({ requests }) => requests,
  bytes: ({ bytes }) => bytes,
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
  return Math.min(1, weightBy[by](row) / weightBy[by](total) || 0);
}
