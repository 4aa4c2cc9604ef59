import { randomUUID } from 'node:crypto';
import { systemClock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import { counted, Progress } from '../../base/progress.js';
import type { Sequence } from '../../base/sequences.js';
import { option, quoted } from '../../base/shell-command.js';
import { say } from '../../base/terminal-text.js';
import type { KeychainClient } from '../../client/client.js';
import type { Moment } from '../../copy/past/cluster.js';
import { targetOf } from '../../copy/undo/cluster.js';
import { Controllers } from '../../copy/undo/controllers.js';
import { changesIn, type PreparedUndo, prepareUndo } from '../../copy/undo/prepare.js';
import { QuotaForecast } from '../../copy/undo/quota-forecast.js';
import { StoredBatches } from '../../copy/undo/stored-batches.js';
import {
  applyWaves,
  type Batch,
  type KeyEntry,
  type Pacing,
  Plan,
  type State,
  type Step,
  sparingDeletions,
} from '../../copy/undo/undo.js';
import type { Quota } from '../../gen/keychaindb/v1/auth.js';
import type { FlagsOf } from '../flags/command.js';
import { pastTime, wholeNumber } from '../flags/parsers.js';
import { selectionFlags, selectionOf, texts } from '../flags/selection-flags.js';
import { askToContinue, isAtTerminal } from '../terminal/input.js';
import { ownName } from '../terminal/local-processes.js';
import { output } from '../terminal/output.js';
import { type ClientFlags, clientCommand, clientFlags, flagsToReach } from './client-command.js';
import { clusterTime, notice, pastFlags, pastOf } from './past-flags.js';
import { showSecretsFlag } from './read-verbs.js';
import { lineOf, Preview } from './undo-preview.js';

const undoFlags = {
  ...selectionFlags,
  // A variable that was set for `export` must not widen an undo.
  '--prefix <prefix>': { ...selectionFlags['--prefix <prefix>'], variable: false },
  '--base64': { ...selectionFlags['--base64'], variable: false },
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
    help: 'Only take back the changes of this user or address, by default in all history. Keys that others have changed since stay. You can repeat this flag.',
    parse: texts,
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
  ...pastFlags,
  ...showSecretsFlag,
} as const;

type Flags = ClientFlags & FlagsOf<typeof undoFlags>;

const batchesAtOnce = 4;

export const undo = clientCommand('undo', {
  help: 'Give keys their past values, and delete those that were created since.',
  args: { '[keys...]': { help: 'Undo these keys, and those of --prefix and --namespace.' } },
  flags: undoFlags,
  examples: [
    "undo --prefix app/ --to-time '10m ago'",
    "undo app/mode --prefix jobs/ --by bob --to-time '1h ago'",
    'undo --namespace shop',
  ],
  async run(client, { keys: named }, flags) {
    const { asOf, by, timeline, apply = false, onlyMissing = false } = flags;
    const keys = selectionOf(named, flags);
    if (keys === undefined)
      throw new KeychainError('BAD_REQUEST', 'name the keys to undo, a --prefix or a --namespace');
    const asks = apply && asOf === undefined && !flags.yes && isAtTerminal();
    const isShown = !apply || asks;
    const sources = { past: pastOf(client, flags), clock: systemClock, notice };
    const withAuthors = (isShown || by !== undefined) && (await seesAuthors(client, flags));
    const to = await momentOf(client, flags);
    const request = { keys, to, timeline, asOf, by, onlyMissing, withAuthors };
    const prepared = await prepareUndo(request, sources);
    const { past, present } = prepared;
    const [stored, checked] = [new StoredBatches(), new StoredBatches()];
    try {
      const quotas = new QuotaForecast(isShown && withAuthors ? await quotasOf(client) : []);
      const plan = await planOf(
        prepared,
        { isShown, quotas, stored: apply ? stored : undefined },
        flags,
      );
      const usageOf = async (prefix: Uint8Array) =>
        (await client.usage(prefix, { limit: 1 })).total ?? { keys: 0, bytes: 0 };
      for await (const warning of quotas.warnings(usageOf)) notice(`warning: ${warning}`);
      if (plan.writes === 0) return exitCodes.ok;
      const host = { target: targetOf(client), clock: systemClock, id: randomUUID(), notice: say };
      const controllers = await Controllers.of(plan, host);
      if (isShown && controllers.preview !== undefined) say(controllers.preview);
      const sameState = { ...flags, toRevision: past.revision, asOf: present.revision };
      const again = commandOf(named, { ...sameState, apply: true });
      if (!apply) {
        say(`nothing was written. To write this: ${again}`);
        return exitCodes.ok;
      }
      if (asks) await askToContinue();
      return await controllers.whilePaused(async (pacing) => {
        const { revision } = await sources.past.stateAt(keys, { revision: 0 });
        const isStale = (asks || asOf !== undefined) && revision > present.revision;
        if (isStale) {
          const since = await changesIn(
            { keys, after: present.revision, through: revision },
            sources,
          );
          for await (const batch of stored)
            await checked.add(await sparingDeletions(batch, async (key) => since.has(key)));
        }
        // Said before the first write, because an interrupt can come at any time.
        const { onlyMissing: _, timeline: _timeline, by: _by, asOf: _asOf, ...sameKeys } = flags;
        const back = commandOf(named, { ...sameKeys, toRevision: revision, apply: false });
        say(`to revert this undo: ${back}`);
        const waves = plan.waves(isStale ? checked : stored);
        return write(client, { waves, pacing, total: plan.writes, again }, flags);
      });
    } finally {
      await Promise.all([stored.close(), checked.close()]);
    }
  },
});

/** Rejects if `--by` needs them in vain. */
async function seesAuthors(client: KeychainClient, { by }: Flags): Promise<boolean> {
  const { isRoot, caller } = await client.auth.status();
  if (isRoot || by === undefined) return isRoot;
  const message = `--by needs the role root, which user ${caller} lacks: only root sees authors`;
  throw new KeychainError('NOT_PERMITTED', message);
}

/** Only root sees them. */
async function quotasOf(client: KeychainClient): Promise<readonly Quota[]> {
  return (await client.quotas.list({ limit: 1 })).quotas.flatMap(({ quota }) => quota ?? []);
}

async function momentOf(
  client: KeychainClient,
  { toRevision, toTime }: Flags,
): Promise<Moment | undefined> {
  if (toRevision !== undefined) return { revision: toRevision };
  return toTime && { time: await clusterTime(client, '--to-time', toTime) };
}

/** Compares the states, and prints the steps and their summary. */
async function planOf(
  { past, present, comparison, changes }: PreparedUndo,
  {
    isShown,
    quotas,
    stored,
  }: {
    readonly isShown: boolean;
    readonly quotas: QuotaForecast;
    readonly stored: StoredBatches | undefined;
  },
  flags: Flags,
): Promise<Plan> {
  const plan = new Plan();
  const progress = new Progress({ unit: 'past keys read', printsData: isShown });
  const preview = new Preview(flags, changes);
  const show = (step: Step) => {
    quotas.add(step);
    return isShown && preview.step(step, plan);
  };
  const states = { ...comparison, past: counting(comparison.past, progress) };
  for await (const batch of plan.batches(states, show)) await stored?.add(batch);
  const kept = await preview.end(isShown);
  say(`from revision ${stateText(present)} back to ${stateText(past)}: ${plan.summary}${kept}`);
  return plan;
}

function stateText({ revision, time }: PreparedUndo['past']): string {
  return time === undefined ? `${revision}` : `${revision} (${new Date(time).toJSON()})`;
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
  readonly waves: readonly Sequence<Batch>[];
  readonly pacing: Pacing;
  readonly total: number;
  /** The command that repeats them. */
  readonly again: string;
}

async function write(
  client: KeychainClient,
  { waves, pacing, total, again }: Writes,
  flags: Flags,
): Promise<number> {
  const progress = new Progress({ unit: 'keys restored', total });
  let [restored, kept] = [0, 0];
  await applyWaves(waves, {
    target: targetOf(client),
    batchesAtOnce,
    pacing,
    written(batch, conflicts) {
      restored += batch.length - conflicts.length;
      kept += conflicts.length;
      // Not to stdout: a reader that closes the pipe would end the process between two batches.
      for (const { key } of conflicts) say(lineOf('conflict', key, flags));
      progress.at(restored + kept);
    },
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

/** An undo of the same keys in the same cluster. It names a revision, since "10m ago" moves. */
function commandOf(keys: readonly string[], flags: Flags): string {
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
    '--namespace': flags.namespace,
    '--etcd-prefix': flags.etcdPrefix,
    '--base64': flags.base64,
    '--by': flags.by,
    '--only-missing': flags.onlyMissing,
    '--to-revision': flags.toRevision?.toString(),
    '--as-of': flags.asOf?.toString(),
    '--apply': flags.apply,
  };
  const words = Object.entries(given).flatMap(([name, value]) => {
    if (typeof value === 'boolean') return value ? [name] : [];
    return [value ?? []].flat().flatMap((each) => option(name, each));
  });
  // A key that begins with a dash would be read as a flag.
  const all = keys.some((key) => key.startsWith('-'))
    ? [...words, '--', ...keys]
    : [...keys, ...words];
  return `${ownName()} undo ${all.map(quoted).join(' ')}`;
}
