import { ampleBytes, boundsFor, type MemoryBound } from '../../src/base/memory-bounds.js';
import { page, table } from './markdown.js';

const mebibytes = (bytes?: number): string =>
  bytes === undefined ? '' : `${Math.round(bytes / 2 ** 20)}`;
const rowsAt = (bytes: number): readonly MemoryBound[] => Object.values(boundsFor(bytes));

export function buffersPage(): string {
  const small = rowsAt(256 << 20);
  const rows = rowsAt(ampleBytes).map(({ what, all, each }, at) => [
    what,
    mebibytes(all),
    mebibytes(small[at]?.all),
    mebibytes(each),
  ]);
  return page('The buffers of a server', 'src/base/memory-bounds.ts', [
    'The sizes follow from the memory limit. [Limits](../limits.md#buffers) says what a client sees when a buffer is full.',
    table(
      [
        'buffer',
        'MiB per server with 2 GiB',
        'with 256 MiB',
        'MiB per connection or stream, at most',
      ],
      rows,
    ),
  ]);
}
