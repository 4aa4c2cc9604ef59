import { equalBytes, toHex, toMapKey } from '../../src/base/bytes.js';
import { exitCodes } from '../../src/base/exit-codes.js';
import { filled, shown, timeOf } from '../../src/base/output-text.js';
import { revisionOf } from '../../src/chain/ledger/fold.js';
import { wallOf } from '../../src/chain/ledger/log-time.js';
import { isArchive } from '../../src/copy/archive/open.js';
import type { FolderKind } from '../../src/log/directory/data-folder.js';
import { isIn } from '../../src/model/operations/key-range.js';
import { KeySelection } from '../../src/model/operations/key-selection.js';
import { traceIdOf } from '../../src/rpc/streams/trace-context.js';
import { ArchiveLog, type ArchiveLogFlags } from './archive-log.js';
import { byText, deletionIn, type EntryView, entryJson, partsOf, viewOf, whatOf } from './entry.js';
import { type FilterFlags, filterOf } from './filter.js';
import { describeDamage, LogFolder } from './folder.js';
import { tellStart } from './start.js';
import type { LogIo } from './verb.js';

export interface HistoryFlags extends Omit<FilterFlags, 'keys'>, ArchiveLogFlags {
  readonly key: Uint8Array;
  readonly skipDamaged: boolean;
  readonly output: 'table' | 'json';
}

/** Prints every write to a key, or every change of a member; exit code 3 if there is none. */
export async function history(dir: string, flags: HistoryFlags, io: LogIo): Promise<number> {
  const folder = await (isArchive(dir) ? ArchiveLog.open(dir, flags, io.say) : LogFolder.open(dir));
  const { kind } = folder.identity;
  const filter = filterOf(kind, { ...flags, keys: new KeySelection({ keys: [flags.key] }) });
  const skipped = flags.skipDamaged ? io.damaged(describeDamage) : undefined;
  await tellStart(folder, io.say);
  const progress = io.progress(await folder.lastIndex());
  const presence = new Presence(flags.key);
  let count = 0;
  if (flags.output === 'table') await io.out.line(header(kind));
  for await (const block of folder.blocks(flags.from, skipped)) {
    for (const entry of block.entries) {
      if (!filter.envelope(entry)) continue;
      const view = viewOf(kind, entry);
      const wasAbsent = presence.follow(view);
      const wanted = filter.select(view);
      const write = wanted && (partsOf(wanted)[0] ?? wanted);
      // A large deletion only covers the key.
      const isCovered = write !== undefined && write.name === undefined;
      if (write === undefined || (isCovered && wasAbsent)) continue;
      count += 1;
      await io.out.line(
        flags.output === 'json'
          ? entryJson(kind, view)
          : row(kind, isCovered ? deletionIn(view, flags.key) : write),
      );
    }
    if (block.entries.some(filter.isOver) || block.end.index === flags.until) break;
    progress.at(block.end.index);
  }
  await folder.close();
  if (count > 0) return exitCodes.ok;
  const what = kind === 'node' ? 'write of' : 'change of member';
  io.say(`KEY_NOT_FOUND: the log of ${folder.name} has no ${what} ${shown(flags.key, 80)}`);
  return exitCodes.notFound;
}

/** Whether a key is known to be absent. An entry that is not seen may have written it. */
class Presence {
  readonly #key: Uint8Array;
  #isAbsent = true;
  #next = 1;

  constructor(key: Uint8Array) {
    this.#key = key;
  }

  /** True: the key was absent before this entry. */
  follow(view: EntryView): boolean {
    const { index } = view.entry;
    const wasAbsent = this.#isAbsent && index === this.#next;
    const write = partsOf(view).find(({ name }) => name && equalBytes(name, this.#key));
    const isCovered = view.deleted?.some((range) => isIn(range, toMapKey(this.#key))) === true;
    this.#isAbsent = write === undefined ? wasAbsent || isCovered : write.value === undefined;
    this.#next = index + 1;
    return wasAbsent;
  }
}

/** Widths of the columns. */
const whatWidth = 32;
const widths = [10, 6, 24, 14, 32, 8, whatWidth];
const nodeWidths = [10, 10, 6, 24, 6, 40, 8, whatWidth];

function header(kind: FolderKind): string {
  return kind === 'node'
    ? line(
        ['REVISION', 'INDEX', 'EPOCH', 'TIME', 'TYPE', 'BY', 'BYTES', 'VALUE'],
        'TRACE',
        nodeWidths,
      )
    : line(['INDEX', 'TERM', 'TIME', 'TYPE', 'CLIENT', 'BYTES', 'VALUE'], 'TRACE', widths);
}

function row(kind: FolderKind, view: EntryView): string {
  const { entry, type, value, rest } = view;
  const place = [`${entry.index}`, `${entry.generation}`, timeOf(wallOf(entry)), type];
  const [bytes, trace] = [value === undefined ? '' : `${value.byteLength}`, traceIdOf(entry.trace)];
  if (kind === 'node') {
    const what =
      value !== undefined ? whatOf(view) : rest['existed'] === false ? '(was absent)' : '';
    return line([`${revisionOf(entry)}`, ...place, byText(view), bytes, what], trace, nodeWidths);
  }
  const client = entry.request === undefined ? '' : toHex(entry.request.clientId);
  const what = whatOf(view);
  // A value is cut at a terminal, but not the cause of an eviction.
  return line(
    [...place, client, bytes, what],
    trace,
    widths.with(-1, Math.max(whatWidth, what.length)),
  );
}

function line(cells: readonly string[], last: string, fitting: readonly number[]): string {
  return `${cells.map((cell, i) => filled(cell, fitting[i] ?? 0)).join('  ')}  ${last}`.trimEnd();
}
