import { once } from 'node:events';
import textTable from 'text-table';
import { exitCodes } from '../../base/exit-codes.js';
import { columnsIn, escaped, textFor } from '../../base/terminal-text.js';
import { failed } from './process.js';

/** stdout of a verb. If the reader is gone, the process ends without a message. */
export function output(): NodeJS.WriteStream {
  if (process.stdout.listenerCount('error') === 0) {
    process.stdout.on('error', (error: NodeJS.ErrnoException) => {
      process.exit(error.code === 'EPIPE' ? exitCodes.ok : failed(error));
    });
  }
  return process.stdout;
}

export function print(text: string): void {
  output().write(textFor(output(), text.endsWith('\n') ? text : `${text}\n`));
}

/** Prints one of many lines. A slow reader of the pipe must not fill the memory. */
export async function printPaced(line: string): Promise<void> {
  if (!output().write(textFor(output(), `${line}\n`))) await once(output(), 'drain');
}

export function terminalWidth(): number {
  return Math.max(60, process.stdout.columns || 120);
}

/** Columns padded to their widest cell. At a terminal, control characters in the cells are escaped. */
export function table(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const cellOf = (cell: string): string => (process.stdout.isTTY ? escaped(cell) : cell);
  const cells = [header, ...rows].map((row) => row.map(cellOf));
  return `${textTable(cells, { stringLength: columnsIn })}\n`;
}
