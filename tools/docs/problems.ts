import { problemKinds } from '../../src/api/status/problem-kinds.js';
import { code, table } from './markdown.js';

export const statusPage = new URL('../../../docs/status.md', import.meta.url);

/** Replaces the table of problems in the text of docs/status.md. */
export function withProblemTable(page: string): string {
  const rows = Object.entries(problemKinds).map(([kind, { severity, meaning, alert }]) => [
    code(kind),
    severity,
    meaning,
    alert === undefined ? '' : `[${alert}](alerts.md#${alert.toLowerCase()})`,
  ]);
  const present = /^\| problem \|.*(\n\|.*)+/m;
  if (!present.test(page)) throw new Error('docs/status.md has no table of problems');
  return page.replace(present, () => table(['problem', 'severity', 'meaning', 'alert'], rows));
}
