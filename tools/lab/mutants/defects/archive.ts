import { type Mutant, one } from './mutant.js';

const defect = (name: string, file: string, find: string, put: string): Mutant =>
  one(`archive: ${name}`, 'R37', `copy/archive/${file}.ts`, find, put);

const ofTime = (name: string, file: string, find: string, put: string): Mutant =>
  one(`archive: ${name}`, 'R40', `chain/${file}.ts`, find, put);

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
    "this.#loops.retried('log', Infinity, () => this.#put(segment.name, body))",
    'this.#put(segment.name, body).catch(() => undefined)',
  ),
  defect(
    'a piece is overwritten during its upload',
    'snapshots',
    '[piece, previous] = [previous, piece];',
    'previous = piece;',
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
    'isKnown && sameLink(end, await linkAt(this.#options.log, end))',
    'isKnown',
  ),
  defect(
    'no snapshot follows a gap',
    'maintenance',
    'newest === undefined || hasGap()',
    'newest === undefined',
  ),
  defect(
    'compaction waits although space is short',
    'archiver',
    'isShort || fillOf(state) > 1',
    'fillOf(state) > 1',
  ),
  defect(
    'compaction waits although the log is full',
    'archiver',
    'isShort || fillOf(state) > 1',
    'isShort',
  ),
  defect('compaction never waits', 'archiver', 'this.#heldRevision(node, standby)', 'Infinity'),
  defect(
    'idle time ages the archive',
    'maintenance',
    'lastAt: node.state.ledger.lastAt',
    'lastAt: logTimeOf(this.#parts)',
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
    'retention',
    'Math.min(timeline.complete[0]?.index ?? 0, promised)',
    'timeline.complete.at(-1)?.index ?? promised',
  ),
  defect('a restore skips a missing segment', 'reader', ' || segment.first > chain.index + 1', ''),
  defect('overlapping entries are applied twice', 'segments', 'return fresh;', 'return blocks;'),
  defect('a restore mixes two clones', 'segments', ' || !sameLink(known, link)', ''),
  defect('damage counts as restorable', 'read-back', "unreadable.set(name, metadata['key']);", ''),
  defect('a new key brings no snapshot', 'maintenance', 'this.#readBack.needsSnapshot || ', ''),
  defect('an unread archive keeps its promise', 'shipper', 'unreadMs > 3 *', 'unreadMs > 300 *'),
  defect(
    'a missing mount is a new archive',
    'marker',
    'if (this.isMissing) throw',
    'if (false as boolean) throw',
  ),
  defect(
    'a restart forgets the archive',
    'archive-memory',
    'this.#store.records.write([recordUse(use)], { sync: true });',
    '',
  ),
  defect('members check nothing', 'standby', "this.loops.start('check', () => this.#check());", ''),
  defect(
    'only the tail holds history',
    'archiver',
    'shipper === undefined && isUnheard',
    'shipper === undefined',
  ),
  defect('a verification takes the retention for damage', 'verify', 'if (index > keptFrom) ', ''),
  defect('a silent cluster counts as quiet', 'locate', 'confirmed + graceMs', 'Infinity'),
  defect(
    'a drill continues its parent',
    'locate',
    'one.marker?.seen.includes(other.name) === false',
    'one.marker !== undefined',
  ),
  defect('a quiet parent misses a drill', 'shipper', '(await this.#marker.hasNews()) || ', ''),
  defect(
    'a restore asks on a straight line',
    'locate',
    '!used.some((child) => continues(child, parent))',
    'parent',
  ),
  defect(
    'a leftover flag restores again',
    'restore',
    "if (flags !== '') ",
    "if (flags === 'never') ",
  ),
  defect(
    'the restoring clock is trusted',
    'timeline',
    '?? 0, written)',
    '?? 0, written + Infinity)',
  ),
  defect(
    'a successor stays a drill',
    'locate',
    ' || lastHeardOf(timeline) > lastHeardOf(ancestor)',
    '',
  ),
  defect(
    'a drill stands in for an expired sibling',
    'locate',
    'ranAt(each, time)',
    'ranAt(each, 0)',
  ),
  defect('a busy cluster counts as quiet', 'locate', 'min: 5_000', 'min: 30_000'),
  defect('a pause is confirmed late', 'shipper', 'quietMsMin = 3_000', 'quietMsMin = 30_000'),
  defect('a refused object stops the read-back', 'archive', '!isData(name)', 'isData(name)'),
  defect(
    'a lost first snapshot is no gap',
    'maintenance',
    '[marker?.promisedFrom, ...complete]',
    '[...complete, marker?.promisedFrom]',
  ),
  defect('unread objects are promised', 'maintenance', 'if (this.#readBack.isCaughtUp) ', ''),
  ofTime(
    'a node follows a step of its own clock',
    'cluster-clock',
    'Math.abs(stepMs) > jitterMs',
    'stepMs === Infinity',
  ),
  ofTime(
    'the head stamps by its own clock',
    'protocol/own-entry',
    'wall + clockCorrectionMs;',
    'wall;',
  ),
  ofTime(
    'a step forward is not logged',
    'protocol/own-entry',
    'isClockStep(movedMs) ? movedMs : 0',
    '0',
  ),
  ofTime('times stay ahead after a restart', 'protocol/own-entry', 'stepped - behindMs', 'stepped'),
  ofTime(
    'a doubtful time is answered',
    'ledger/log-time',
    'if (Math.abs(stepMs) >= offsetMsMin)',
    'if (stepMs === Infinity)',
  ),
  ofTime('downtime hides a step', 'ledger/log-time', 'next.at - found.at', '0'),
];
