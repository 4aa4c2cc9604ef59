import { readFileSync } from 'node:fs';

/** Every metric in the reference, without its labels. */
export function metricNames(): ReadonlySet<string> {
  const page = readFileSync(new URL('../../../docs/reference/metrics.md', import.meta.url), 'utf8');
  return new Set(page.match(/(?<=^- `)\w+/gm));
}
