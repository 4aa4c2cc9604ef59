import { fromBase64 } from '../../api/json/json.js';
import { KeychainError } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import { counted, Progress } from '../../base/progress.js';
import { atOnce } from '../../base/sequences.js';
import { option, quoted } from '../../base/shell-command.js';
import { say } from '../../base/terminal-text.js';
import type { KeychainClient } from '../../client/client.js';
import {
  clockAheadMs,
  type Moment,
  readHistory,
  type StateAt,
  targetOf,
  wasWrittenAfter,
} from '../../copy/undo/cluster.js';
import { StoredBatches } from '../../copy/undo/stored-batches.js';
import {
  applyBatch,
  type Batch,
  type KeyEntry,
  kubernetesWarning,
  Plan,
  type State,
  type Step,
  sparingDeletions,
} from '../../copy/undo/undo.js';
import { archiveReadFlags } from '../flags/archive-flags.js';
import type { FlagsOf } from '../flags/command.js';
import { pastTime, wholeNumber } from '../flags/parsers.js';
import { askToContinue, isAtTerminal } from '../terminal/input.js';
import { ownName } from '../terminal/local-processes.js';
import { output } from '../terminal/output.js';
import { type ClientFlags, clientCommand, clientFlags, flagsToReach } from './client-command.js';
import { archiveOption, openClusterArchive } from './past-changes.js';
import { showSecretsFlag } from './read-verbs.js';
import { readAllChanges, readKnownChanges } from './undo-authors.js';
import { lineOf, Preview } from './undo-preview.js';

const undoFlags = {
  '--prefix <prefix>': {
    help: "Undo the keys with this prefix; '' means all keys.",
    required: true,
    variable: false,
  },
  '--base64': { help: 'Read --prefix as base64.', variable: false },
  '--to-revision <revision>': {
    help: 'Go back to the state of this revision.',
    parse: wholeNumber(1),
    variable: false,
  },
  '--to-time <time>': {
    help: "Go back to the state at this time, such as 2026-11-23T10:00:00Z or '10m ago'.",
    parse: pastTime,
    conflicts: 'toRevision',
    variable: false,
  },
  '--by <author>': {
    help: 'Only take back the changes of this user or address, by default in all history. Keys that others have changed since stay.',
    conflicts: 'timeline',
    variable: false,
  },
  '--only-missing': {
    help: 'Only bring deleted keys back; change and delete nothing.',
    variable: false,
  },
  '--as-of <revision>': {
    help: 'Use the plan that was previewed at this revision. Keys that have changed since stay as they are.',
    parse: wholeNumber(1),
    variable: false,
  },
  '--apply': { help: 'Write the changes. Without this flag, only show them.', variable: false },
  '-y, --yes': { help: 'Do not ask for confirmation at a terminal.', variable: false },
  '--archive <url>': {
    help: 'Read the past state from this archive if the cluster has compacted it.',
  },
  ...archiveReadFlags,
  ...showSecretsFlag,
} as const;

type Flags = ClientFlags & FlagsOf<typeof undoFlags>;

const batchesAtOnce = 4;
/** A time further ahead than clocks differ has a wrong date or zone. */
const aheadMsMax = 60_000;

export const undo = clientCommand('undo', {
  help: 'Give the keys of a prefix their past values, and delete those that were created since.',
  flags: undoFlags,
  examples: [
    "undo --prefix app/ --to-time '10m ago'",
    "undo --prefix app/ --by bob --to-time '1h ago'",
  ],
  async run(client, _, flags) {
    const prefix = flags.base64 ? fromBase64(flags.prefix) : Buffer.from(flags.prefix);
    if (prefix === undefined) throw new KeychainError('BAD_REQUEST', '--prefix is not base64');
    const past = await readPast(client, prefix, flags);
    const present = await readPresent(client, prefix, flags);
    const plan = new Plan();
    const asks = flags.apply === true && flags.asOf === undefined && !flags.yes && isAtTerminal();
    const progress = new Progress({ unit: 'past keys read', printsData: !flags.apply || asks });
    const isShown = !flags.apply || asks;
    const period = { prefix, after: past.revision, through: present.revision };
    const { by } = flags;
    const changes =
      by === undefined
        ? isShown
          ? await readKnownChanges(client, period, flags)
          : undefined
        : await readAllChanges(client, period, { ...flags, by });
    const whole = {
      past: counting(past.entries, progress),
      present: present.entries,
      onlyMissing: flags.onlyMissing === true,
    };
    const comparison = (by !== undefined && (await changes?.narrow(whole))) || whole;
    const shown = new Preview(flags, changes);
    const show = (step: Step) => isShown && shown.step(step, plan);
    const [stored, checked] = [new StoredBatches(), new StoredBatches()];
    try {
      for await (const batch of plan.batches(comparison, show)) {
        if (flags.apply) await stored.add(batch);
      }
      const kept = await shown.end(isShown);
      say(`from revision ${stateText(present)} back to ${stateText(past)}: ${plan.summary}${kept}`);
      if (plan.writes === 0) return exitCodes.ok;
      if (plan.writesKubernetes) say(kubernetesWarning);
      const again = `${commandTo(past.revision, flags)} --as-of ${present.revision} --apply`;
      if (!flags.apply) {
        say(`nothing was written. To write this: ${again}`);
        return exitCodes.ok;
      }
      if (asks) await askToContinue();
      const { revision } = await readHistory(client, prefix, { revision: 0 });
      const isStale = (asks || flags.asOf !== undefined) && revision > present.revision;
      const wasWritten = (key: Uint8Array) => wasWrittenAfter(client, key, present.revision);
      for await (const batch of isStale ? stored : [])
        await checked.add(await sparingDeletions(batch, wasWritten));
      // Said before the first write, because an interrupt can come at any time.
      const { onlyMissing, timeline, by: _by, ...sameKeys } = flags;
      say(`to revert this undo: ${commandTo(revision, sameKeys)}`);
      return await write(
        client,
        { batches: isStale ? checked : stored, total: plan.writes, again },
        flags,
      );
    } finally {
      await Promise.all([stored.close(), checked.close()]);
    }
  },
});

function stateText({ revision, time }: StateAt): string {
  return time === undefined ? `${revision}` : `${revision} (${new Date(time).toJSON()})`;
}

async function momentOf(
  client: KeychainClient,
  prefix: Uint8Array,
  { toRevision, toTime, by }: Flags,
): Promise<Moment> {
  if (toRevision !== undefined) return { revision: toRevision };
  if (toTime === undefined && by !== undefined) {
    const { historyFrom } = await client.history(prefix.length > 0 ? prefix : '/', { limit: 1 });
    if (historyFrom > 1)
      say(
        `history begins at revision ${historyFrom}: for older changes, add --to-time and ${await archiveOption(client)}`,
      );
    return { revision: Math.max(1, historyFrom) };
  }
  if (toTime === undefined) {
    const message = `name the past state with --to-revision or --to-time; \`${ownName()} history KEY\` lists the revisions of a key`;
    throw new KeychainError('BAD_REQUEST', message);
  }
  const aheadMs = clockAheadMs((await client.chainStatus()).nodes, Date.now());
  if (aheadMs !== 0) {
    const how = `${Math.round(Math.abs(aheadMs) / 1_000)} s ${aheadMs > 0 ? 'ahead of' : 'behind'}`;
    say(`this machine's clock is ${how} the cluster's: --to-time goes by the cluster's`);
  }
  const time = toTime.time - (toTime.isRelative ? aheadMs : 0);
  if (time <= Date.now() - aheadMs + aheadMsMax) return { time: Math.max(0, Math.floor(time)) };
  const message = `--to-time ${new Date(time).toISOString()} is in the future: check its date and zone`;
  throw new KeychainError('BAD_REQUEST', message);
}

/** History comes first, unless a timeline is named: a revision of another timeline is another state. */
async function readPast(
  client: KeychainClient,
  prefix: Uint8Array,
  flags: Flags,
): Promise<StateAt> {
  const { archive: url, timeline } = flags;
  const moment = await momentOf(client, prefix, flags);
  try {
    if (timeline === undefined) return await readHistory(client, prefix, moment);
  } catch (thrown) {
    const { reason, message } = KeychainError.from(thrown);
    if (reason !== 'COMPACTED') throw thrown;
    if (url === undefined)
      throw new KeychainError(
        reason,
        `${message}; ${await archiveOption(client)} reads older states`,
      );
    say(`${message}; reading the archive`);
  }
  if (url === undefined) throw new KeychainError('BAD_REQUEST', '--timeline needs --archive');
  const { readKeys } = await import('../../copy/archive/reader.js');
  const { archive, ...place } = await openClusterArchive(client, url, flags);
  return readKeys(archive, { ...moment, ...place, prefix }).finally(() => archive.close());
}

function readPresent(client: KeychainClient, prefix: Uint8Array, flags: Flags): Promise<StateAt> {
  return readHistory(client, prefix, { revision: flags.asOf ?? 0 }).catch((thrown: unknown) => {
    const { reason, message } = KeychainError.from(thrown);
    if (reason !== 'COMPACTED' && reason !== 'REVISION_NOT_FOUND') throw thrown;
    throw new KeychainError(reason, `--as-of: ${message}; make a new preview without --as-of`);
  });
}

async function* counting(entries: State, progress: Progress): AsyncIterable<KeyEntry> {
  let count = 0;
  for await (const entry of entries) {
    count += 1;
    progress.at(count);
    yield entry;
  }
}

interface Writes {
  readonly batches: AsyncIterable<Batch>;
  readonly total: number;
  /** The command that repeats them. */
  readonly again: string;
}

async function write(
  client: KeychainClient,
  { batches, total, again }: Writes,
  flags: Flags,
): Promise<number> {
  const progress = new Progress({ unit: 'keys restored', total });
  let [restored, kept] = [0, 0];
  await atOnce(batches, batchesAtOnce, async (batch) => {
    const conflicts = await applyBatch(targetOf(client), batch);
    restored += batch.length - conflicts.length;
    kept += conflicts.length;
    // Not to stdout: a reader that closes the pipe would end the process between two batches.
    for (const { key } of conflicts) say(lineOf('conflict', key, flags));
    progress.at(restored + kept);
  }).catch((thrown: unknown) => {
    const { reason, message } = KeychainError.from(thrown);
    const done = `At least ${counted(restored)} of ${counted(total)} keys are restored`;
    throw new KeychainError(reason, `${message}. ${done}; to go on: ${again}`);
  });
  const rest = kept === 0 ? '' : `; ${counted(kept)} changed since the preview and stayed`;
  say(`${counted(restored)} restored${rest}`);
  if (flags.output === 'json') output().write(`${JSON.stringify({ restored, conflicts: kept })}\n`);
  return kept === 0 ? exitCodes.ok : exitCodes.notFound;
}

/** A preview of the same keys in the same cluster. It names a revision, since "10m ago" moves. */
function commandTo(revision: number, flags: Flags): string {
  const { '--endpoints': endpoints, ...login } = flagsToReach(flags);
  const isDefault =
    endpoints ===
    (process.env['KEYCHAINDB_ENDPOINTS'] || clientFlags['--endpoints <host:port,…>'].defaultText);
  const given = {
    '--endpoints': !isDefault && endpoints,
    ...login,
    '--archive': flags.archive,
    '--archive-key-file': flags.archiveKeyFile,
    '--timeline': flags.timeline,
    '--prefix': flags.prefix,
    '--base64': flags.base64,
    '--by': flags.by,
    '--only-missing': flags.onlyMissing,
    '--to-revision': String(revision),
  };
  const words = Object.entries(given).flatMap(([name, value]) =>
    typeof value === 'string' ? option(name, value) : value ? [name] : [],
  );
  return `${ownName()} undo ${words.map(quoted).join(' ')}`;
}
