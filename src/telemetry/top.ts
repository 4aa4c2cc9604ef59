import type { GetLoadResponse } from '../gen/keychaindb/v1/telemetry.js';
import { noWeights, type Weights } from './heavy-hitters.js';
import { sumOfLoads } from './load.js';
import { type TopOrder, type TopReport, topLimitDefault, weightBy } from './top-report.js';

/** A process counts once, however many of the answers have it. */
export function topReport(
  answers: readonly GetLoadResponse[],
  by: TopOrder = 'cost',
  limit: number = topLimitDefault,
): TopReport {
  const loads = byProcess(answers.flatMap(({ processes }) => processes));
  const silent = byProcess(answers.flatMap((answer) => answer.silent));
  const { total, clients, prefixes } = sumOfLoads([...loads.values()]);
  const weigh = weightBy[by];
  const ordered = <Row extends Weights>(rows: readonly Row[]): Row[] =>
    rows.toSorted((a, b) => weigh(b) - weigh(a));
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
