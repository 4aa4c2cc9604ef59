import { spawn } from 'node:child_process';
import { changesJson } from '../../api/json/json.js';
import { authorText } from '../../base/author-text.js';
import { noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { shown, textOrNot } from '../../base/output-text.js';
import { escaped, say } from '../../base/terminal-text.js';
import type { KeyChange } from '../../client/client.js';
import { keyRangeOf, namesOf } from '../../model/operations/key-range.js';
import { KeySelection } from '../../model/operations/key-selection.js';
import { keysOf } from '../../model/operations/transaction.js';
import { pastTime, wholeNumber } from '../flags/parsers.js';
import { selectionFlags, selectionOf } from '../flags/selection-flags.js';
import { shellCall } from '../terminal/input.js';
import { printPaced, terminalWidth } from '../terminal/output.js';
import { clientCommand } from './client-command.js';
import { etcdWatchJson, writeOutFlag } from './etcdctl-output.js';
import { exitCodeOfChild } from './lock-verbs.js';
import { clusterTime, pastFlags, pastOf } from './past-flags.js';
import { rangeOf, revFlag } from './read-verbs.js';

export const watch = clientCommand('watch', {
  help: 'Print the changes of a key, or of the keys from [key] up to a second one.',
  args: {
    '[key]': { help: 'With --namespace you can leave it out.' },
    '[command...]': {
      help: 'The command after -- runs for each change, with ETCD_WATCH_KEY, _VALUE, _REVISION and _EVENT_TYPE set.',
    },
  },
  flags: {
    '--prefix': {
      help: 'Watch all keys that begin with [key].',
      default: false,
      variable: false,
    },
    '--namespace <name>': {
      ...selectionFlags['--namespace <name>'],
      help: 'Print only the changes in this namespace of Kubernetes. You can repeat this flag.',
    },
    '--etcd-prefix <prefix>': selectionFlags['--etcd-prefix <prefix>'],
    '--revision <revision>': {
      help: 'Begin with the changes of this revision. Those that are compacted come from the archive.',
      parse: wholeNumber(1),
    },
    '--rev <revision>': { ...revFlag['--rev <revision>'], conflicts: ['revision', 'since'] },
    '--since <time>': {
      help: "Begin with the changes at this time, such as 2026-11-23T10:00:00Z or '10m ago'.",
      parse: pastTime,
      conflicts: 'revision',
      variable: false,
    },
    '--keys-only': { help: 'Print no values.', default: false, variable: false },
    '--previous': { help: 'Show the replaced values, too.', default: false },
    '--prev-kv': {
      help: "This is etcdctl's name for --previous.",
      default: false,
      variable: false,
    },
    '--authors': {
      help: 'Show when and by whom each change was made. Only the role root sees authors.',
      default: false,
      variable: false,
    },
    ...writeOutFlag,
    ...pastFlags,
    '--timeline <name>': {
      help: 'Print the changes of this timeline of the archive, and exit at its end.',
      variable: false,
    },
  },
  examples: [
    'watch app/ --prefix',
    "watch '' --prefix --revision 30 --authors --keys-only -o json",
    "watch app/ --prefix --since '2h ago'",
    'watch --namespace shop --keys-only -o json',
    'watch app/config -- systemctl reload app',
  ],
  async run(client, { key: first, command: words }, flags) {
    const { revision = flags.rev || undefined, since, timeline, keysOnly, output } = flags;
    const { namespace = [], etcdPrefix } = flags;
    const namespaces = selectionOf([], { namespace, ...(etcdPrefix && { etcdPrefix }) });
    const { key, end, command } = splitWords(
      first === undefined ? [] : [first, ...words],
      namespaces ? 0 : 1,
    );
    const keys = key === undefined ? namespaces : watchedKeys(key, end, flags.prefix);
    if (keys === undefined)
      throw new KeychainError('BAD_REQUEST', 'name a key to watch, or a --namespace');
    const past = pastOf(client, flags);
    const after = since
      ? await past.revisionAt(keys, (await clusterTime(client, '--since', since)) - 1, timeline)
      : revision && revision - 1;
    const previous = flags.previous || flags.prevKv;
    if (timeline !== undefined && (after === undefined || previous))
      throw new KeychainError(
        'BAD_REQUEST',
        '--timeline needs --revision or --since, and takes no --previous',
      );
    try {
      const wanted = { keys, after, previous, timeline, withAuthor: flags.authors };
      for await (const told of past.changes(wanted)) {
        const selected = told.changes.filter((change) => namespaces?.has(change.key) !== false);
        if (selected.length === 0) continue;
        const changes = keysOnly ? selected.map(withoutValues) : selected;
        if (flags.writeOut === 'json') await printPaced(etcdWatchJson(told.revision, changes));
        else if (output === 'json')
          await printPaced(changesJson(told.revision, changes, textOrNot));
        else for (const change of changes) await printPaced(textOf(change, keysOnly));
        if (command.length > 0) for (const change of changes) await runFor(change, command);
      }
    } catch (thrown) {
      throw withRemedy(thrown);
    }
  },
});

/** Throws BAD_REQUEST. */
function watchedKeys(key: string, end: string | undefined, prefix: boolean): KeySelection {
  const range = rangeOf(key, end, { prefix, fromKey: false });
  return new KeySelection(
    range ? { ranges: [namesOf(keyRangeOf(keysOf(range)))] } : { keys: [Buffer.from(key)] },
  );
}

/** Commander drops the `--` between the keys and the command. A key that begins with a dash follows it, too. Throws BAD_REQUEST. */
function splitWords(
  words: readonly string[],
  keysMin: number,
): {
  readonly key: string | undefined;
  readonly end: string | undefined;
  readonly command: readonly string[];
} {
  const dashes = process.argv.indexOf('--');
  const before =
    dashes < 0
      ? words.length
      : Math.max(keysMin, words.length - (process.argv.length - dashes - 1));
  const [[key, end, ...more], command] = [words.slice(0, before), words.slice(before)];
  if (more.length === 0 && (words.length <= 1 || shellCall() === undefined))
    return { key, end, command };
  const message =
    'watch takes a key or two; a command follows after --. In keychaindb shell it takes one key';
  throw new KeychainError('BAD_REQUEST', message);
}

function withoutValues(change: KeyChange): KeyChange {
  const { previous } = change;
  return { ...change, value: noBytes, previous: previous && { ...previous, value: noBytes } };
}

function withRemedy(thrown: unknown): unknown {
  const { reason, message, metadata } = KeychainError.from(thrown);
  const next = metadata['historyFrom'];
  if (reason !== 'COMPACTED' || next === undefined) return thrown;
  return new KeychainError(reason, `${message}. To go on without them: --revision ${next}`);
}

/** Linux takes 128 KiB in one variable, its name included. */
const variableBytesMax = 120 << 10;

/** The variables have the names that etcdctl gives them. The value comes on stdin, too, where it can be binary or large. */
async function runFor(
  change: KeyChange,
  [program = '', ...args]: readonly string[],
): Promise<void> {
  const variable = (bytes: Uint8Array): string | undefined =>
    bytes.includes(0) || bytes.length > variableBytesMax ? undefined : textOrNot(bytes);
  const child = spawn(program, args, {
    stdio: ['pipe', 'inherit', 'inherit'],
    env: {
      ...process.env,
      ETCD_WATCH_REVISION: `${change.revision}`,
      ETCD_WATCH_EVENT_TYPE: change.deleted ? 'DELETE' : 'PUT',
      ETCD_WATCH_KEY: variable(change.key),
      ETCD_WATCH_VALUE: variable(change.value),
    },
  });
  // The command need not read the value.
  child.stdin.on('error', () => child.stdin.destroy()).end(change.value);
  const code = await exitCodeOfChild(child, program);
  if (code !== 0) say(`${program} exited with ${code} at revision ${change.revision}`);
}

/** Revision, key and value on one line. */
function textOf(change: KeyChange, isKeyOnly: boolean): string {
  const { revision, key, deleted, value, previous, time, author } = change;
  const origin =
    time === undefined
      ? ''
      : `${new Date(time).toJSON()}  ${escaped(authorText(author)).padEnd(24)}  `;
  const room = Math.floor(
    Math.max(terminalWidth() - 16 - origin.length, origin === '' ? 0 : 48) /
      (previous === undefined ? 2 : 3),
  );
  const start = `${String(revision).padEnd(10)}  ${origin}`;
  if (isKeyOnly) return `${start}${shown(key, 2 * room)}${deleted ? '  deleted' : ''}`;
  const now = deleted ? 'deleted' : shown(value, room);
  const before = previous === undefined ? '' : `  before: ${shown(previous.value, room)}`;
  return `${start}${shown(key, room)}  ${now}${before}`;
}
