import { ampleBytes, boundsFor, type MemoryBound } from '../../src/base/memory-bounds.js';

export const limitsPage = new URL('../../../docs/limits.md', import.meta.url);

const mebibytes = (bytes?: number): string =>
  bytes === undefined ? '' : `${Math.round(bytes / 2 ** 20)} `;
const rowsAt = (bytes: number): readonly MemoryBound[] => Object.values(boundsFor(bytes));
const small = rowsAt(256 << 20);

export const memoryTable: string = [
  '| buffer | MiB per server with 2 GiB | with 256 MiB | MiB per connection or stream, at most |',
  '|-|-|-|-|',
  ...rowsAt(ampleBytes).map(
    ({ what, all, each }, at) =>
      `| ${what} | ${mebibytes(all)}| ${mebibytes(small[at]?.all)}| ${mebibytes(each)}|`,
  ),
].join('\n');

export function withMemoryTable(page: string): string {
  return page.replace(/^\| buffer .*(\n\|.*)*/m, memoryTable);
}
