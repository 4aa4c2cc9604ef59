import { type Mutant, one } from './mutant.js';

const defect = (name: string, file: string, find: string, put: string): Mutant =>
  one(`archive: ${name}`, 'R37', `archive/${file}.ts`, find, put);

export const archive: readonly Mutant[] = [
  defect(
    'staged blocks are shipped',
    'shipper',
    'if (block.end.index > this.#committed) break;',
    '',
  ),
  defect(
    'a failed segment counts as written',
    'shipper',
    "this.#retried('log', Infinity, () => this.#put(segment.name, body))",
    'this.#put(segment.name, body).catch(() => undefined)',
  ),
  defect(
    'a new tail begins at its watermark',
    'shipper',
    'await this.#findEnd();',
    'await this.#atWatermark();',
  ),
  defect(
    'a clone ships',
    'shipper',
    'isKnown && sameLink(end, await this.#linkAt(end))',
    'isKnown',
  ),
  defect(
    'no snapshot follows a gap',
    'shipper',
    'newest === undefined || this.#hasGap()',
    'newest === undefined',
  ),
  defect(
    'compaction waits although space is short',
    'shipper',
    'isShort || fillOf(state) > 1',
    'fillOf(state) > 1',
  ),
  defect(
    'compaction waits although the log is full',
    'shipper',
    'isShort || fillOf(state) > 1',
    'isShort',
  ),
  defect(
    'compaction never waits',
    'archiver',
    'this.#shipper?.heldRevision ?? Infinity',
    'Infinity',
  ),
  defect(
    'idle time ages the archive',
    'shipper',
    'Math.min(clock.wall(), node.state.ledger.lastAt)',
    'clock.wall()',
  ),
  defect('a stop drops the last commits', 'archiver', 'flush(flushMs)', 'flush(0)'),
  defect(
    'a snapshot has later writes',
    'snapshots',
    'new StoredState(versions, revision)',
    'new StoredState(versions, revision + 1)',
  ),
  defect(
    'a snapshot has no leases',
    'snapshots',
    'value: { leases, users }',
    'value: { leases: [], users }',
  ),
  defect(
    'the retention deletes log that a kept snapshot needs',
    'timeline',
    'this.snapshots[0]?.index',
    'this.snapshots.at(-1)?.index',
  ),
  defect('a restore skips a missing segment', 'reader', ' || segment.first > chain.index + 1', ''),
  defect('overlapping entries are applied twice', 'segments', 'return fresh;', 'return blocks;'),
  defect('a restore mixes two clones', 'segments', ' || !sameLink(known, link)', ''),
];
