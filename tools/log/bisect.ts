import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { KeychainError } from '../../src/base/errors.js';
import { exitCodes } from '../../src/base/exit-codes.js';
import type { Envelope } from '../../src/gen/keychaindb/v1/log.js';
import type { KeySelection } from '../../src/model/operations/key-selection.js';
import { entryHeader, entryObject, entryRow, viewOf } from './entry.js';
import { badFlag, filterOf } from './filter.js';
import { LogFolder } from './folder.js';
import { fold, foldTo, missing, wantedKey, watermarkOf } from './replay.js';
import { type LogState, type StateChange, stateOf } from './state.js';
import type { LogIo } from './verb.js';

export interface BisectFlags {
  /** A shell command; it gets the state on stdin, with one line of JSON for each key. */
  readonly check: string;
  /** The state after this entry passes; 0: the first state that is known, the empty one or a snapshot. */
  readonly from: number;
  /** The state after this entry fails. */
  readonly until?: number;
  /** The same by revisions, and by milliseconds since 1970. */
  readonly fromRevision?: number;
  readonly toRevision?: number;
  readonly fromTime?: number;
  readonly toTime?: number;
  /** The part of the state that the check gets. */
  readonly keys?: KeySelection | undefined;
  /** Milliseconds that one check may take. */
  readonly checkTimeout: number;
  readonly output: 'table' | 'json';
}

/** Finds the first entry after which the check fails, by halving. The check must pass at `from` and fail at `until`. */
export async function bisect(dir: string, flags: BisectFlags, io: LogIo): Promise<number> {
  const folder = await LogFolder.open(dir);
  const { kind } = folder.identity;
  const filter = filterOf(kind, flags);
  let checks = 0;
  const passes = async (state: LogState): Promise<boolean> => {
    checks += 1;
    const passed = await check(flags, state.jsonLines(filter.name));
    io.say(`${placeOf(state)}: the check ${passed ? 'passes' : 'fails'}`);
    return passed;
  };
  const committed = (await watermarkOf(folder))?.index ?? (await folder.lastIndex());
  const until = flags.until ?? committed;
  if (flags.from > until) throw badFlag('--from', `${flags.from} lies behind --until, ${until}`);
  let good = await stateOf(folder, { keepsValues: true });
  // Without --from: the first state that is known.
  const from = flags.from === 0 ? good.at.index : flags.from;
  const begin = { revision: flags.fromRevision, time: flags.fromTime };
  const isNamed = (begin.revision ?? begin.time) !== undefined;
  await foldTo(folder, good, { ...begin, until: isNamed ? until : from }, io);
  if (good.at.index < from) throw missing(folder, good, from);
  if (!(await passes(good))) {
    const what = `the check fails at ${placeOf(good)} already`;
    const remedy = isNamed
      ? ': begin at an earlier state'
      : flags.from === 0
        ? ''
        : ': name an earlier --from';
    throw nothingToFind(`${what}${remedy}`);
  }
  let bad = good.copy();
  await foldTo(folder, bad, { until, revision: flags.toRevision, time: flags.toTime }, io);
  if (bad.at.index < until && (flags.toRevision ?? flags.toTime) === undefined)
    throw missing(folder, bad, until);
  if (await passes(bad)) {
    throw nothingToFind(`the check passes at ${placeOf(bad)} too: there is nothing to find`);
  }
  let last: { readonly entry: Envelope; readonly change: StateChange } | undefined;
  while (bad.at.index - good.at.index > 1) {
    const middle = Math.floor((good.at.index + bad.at.index) / 2);
    const state = good.copy();
    await fold(folder, state, middle, io);
    if (await passes(state)) good = state;
    else bad = state;
  }
  const { index } = bad.at;
  await fold(folder, good, index, io, {
    each: (entry, change) => {
      last = { entry, change };
    },
    keyOf: wantedKey(kind, flags.keys),
  });
  await folder.close();
  if (last === undefined) throw missing(folder, good, index);
  const view = viewOf(kind, last.entry);
  const { before, after } = last.change;
  if (flags.output === 'json') {
    const parts = { before: before.json, after: after.json, checks };
    await io.out.line(JSON.stringify({ ...entryObject(kind, view), ...parts }));
    return exitCodes.ok;
  }
  await io.out.line(`the first entry after which the check fails, found with ${checks} checks:`);
  await io.out.line(entryHeader(kind));
  await io.out.line(entryRow(kind, filter.select(view) ?? view));
  await io.out.line(`before  ${before.text || 'nothing'}`);
  await io.out.line(`after   ${after.text || 'nothing'}`);
  return exitCodes.ok;
}

function placeOf({ at, figures: { revision } }: LogState): string {
  return `entry ${at.index}${revision === undefined ? '' : ` (revision ${revision})`}`;
}

/** A condition that isn't met: exit code 3. */
function nothingToFind(message: string): KeychainError {
  return new KeychainError('CONDITION_FAILED', message);
}

/** By the rules of shells: 126 and 127 say that the command could not be run. */
const couldNotRun: readonly number[] = [126, 127];

async function check(
  { check: command, checkTimeout }: BisectFlags,
  state: Iterable<string>,
): Promise<boolean> {
  const child = spawn('/bin/sh', ['-c', command], {
    stdio: ['pipe', 'ignore', 'inherit'],
    timeout: checkTimeout,
    killSignal: 'SIGKILL',
  });
  const ended = once(child, 'close') as Promise<[number | null, NodeJS.Signals | null]>;
  // A check that knows enough may end before it has read everything.
  child.stdin.on('error', () => undefined);
  for (const chunk of chunked(state)) {
    if (child.stdin.destroyed) break;
    if (child.stdin.write(chunk)) continue;
    await Promise.race([new Promise((resolve) => child.stdin.once('drain', resolve)), ended]);
  }
  child.stdin.end();
  const [code, signal] = await ended;
  if (code === 0) return true;
  if (code !== null && !couldNotRun.includes(code)) return false;
  const why =
    signal === null
      ? `it ended with ${code}: there is no such command, or it may not be run`
      : `it was ended by ${signal}; it may take ${checkTimeout} ms (--check-timeout)`;
  throw new KeychainError('BAD_REQUEST', `--check: ${command}: ${why}`, { field: '--check' });
}

/** Characters of one write to a check. */
const chunkMax = 64 << 10;

function* chunked(pieces: Iterable<string>): Iterable<string> {
  let chunk = '';
  for (const piece of pieces) {
    chunk += piece;
    if (chunk.length < chunkMax) continue;
    yield chunk;
    chunk = '';
  }
  yield chunk;
}
