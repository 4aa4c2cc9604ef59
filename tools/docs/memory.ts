import { type MemoryBound, memoryBounds, memoryBoundsSum } from '../../src/base/memory-bounds.js';

export const limitsPage = new URL('../../../docs/limits.md', import.meta.url);

const mebibytes = (bytes?: number): string => (bytes === undefined ? '' : `${bytes / 2 ** 20} `);

export const memoryTable: string = [
  '| buffer | MiB per server | MiB per connection or stream |',
  '|-|-|-|',
  ...[...Object.values(memoryBounds), { what: 'sum', all: memoryBoundsSum }].map(
    ({ what, all, each }: MemoryBound) => `| ${what} | ${mebibytes(all)}| ${mebibytes(each)}|`,
  ),
].join('\n');

export function withMemoryTable(page: string): string {
  return page.replace(/^\| buffer .*(\n\|.*)*/m, memoryTable);
}
