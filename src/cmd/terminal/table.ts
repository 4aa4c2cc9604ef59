import textTable from 'text-table';
import { columnsIn, escaped } from '../../base/terminal-text.js';

/** Columns padded to their widest cell. At a terminal, control characters in the cells are escaped. */
export function table(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const cellOf = (cell: string): string => (process.stdout.isTTY ? escaped(cell) : cell);
  const cells = [header, ...rows].map((row) => row.map(cellOf));
  return `${textTable(cells, { stringLength: columnsIn })}\n`;
}
