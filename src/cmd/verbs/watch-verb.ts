import { spawn } from 'node:child_process';
import type { Command } from 'commander';
import { shown, textOrNot } from '../../../tools/log/text.js';
import { changesJson } from '../../api/json/json.js';
import { KeychainError } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import { say } from '../../base/terminal-text.js';
import type { KeyChange, WatchOptions } from '../../client/client.js';
import { explicitFlag, flag, wholeNumber } from '../flags/options.js';
import { shellCall } from '../terminal/shell-call.js';
import { client, verb } from './client-command.js';
import { exitCodeOf } from './guarded-command.js';
import { type ClientFlags, print, rangeOf, terminalWidth, withClient } from './verbs.js';

interface WatchFlags extends ClientFlags {
  readonly prefix: boolean;
  readonly revision?: number;
  readonly previous: boolean;
}

/** Prints changes until it is interrupted. */
export function watch(): Command {
  return client('watch', 'print the changes of a key, or of the keys from <key> up to a second one')
    .argument('<key>')
    .argument(
      '[command...]',
      'after --: run it for each change, with ETCD_WATCH_KEY, _VALUE, _REVISION and _EVENT_TYPE',
    )
    .addOption(explicitFlag('--prefix', 'of all keys with this prefix').default(false))
    .addOption(
      flag('--revision <revision>', 'also older changes, from this revision on').argParser(
        wholeNumber(1, Number.MAX_SAFE_INTEGER),
      ),
    )
    .addOption(flag('--previous', 'show the replaced values, too').default(false))
    .action(verb(follow));
}

function follow(key: string, words: readonly string[], flags: WatchFlags): Promise<number> {
  const { prefix, revision, previous } = flags;
  // Commander drops the `--` between the end of a range and the command.
  const dashes = process.argv.indexOf('--');
  const before =
    dashes < 0 ? words.length : Math.max(0, words.length - (process.argv.length - dashes - 1));
  const [[end, ...more], command] = [words.slice(0, before), words.slice(before)];
  return withClient(flags, async (client) => {
    if (more.length > 0 || (words.length > 0 && shellCall() !== undefined)) {
      const message =
        'watch takes a key or two; a command follows after --. In keychaindb shell it takes one key';
      throw new KeychainError('BAD_REQUEST', message);
    }
    const options: WatchOptions = {
      ...(prefix || end ? rangeOf(key, end, prefix) : { key }),
      ...(revision !== undefined && { revision }),
      previous,
    };
    for await (const told of client.watch(options)) {
      if (flags.output === 'json') print(changesJson(told.revision, told.changes));
      else for (const change of told.changes) print(textOf(change));
      if (command.length > 0) for (const change of told.changes) await runFor(change, command);
    }
    return exitCodes.ok;
  });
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
  const code = await exitCodeOf(child, program);
  if (code !== 0) say(`${program} exited with ${code} at revision ${change.revision}`);
}

/** Revision, key and value on one line. */
function textOf({ revision, key, deleted, value, previous }: KeyChange): string {
  const room = Math.floor((terminalWidth() - 16) / (previous === undefined ? 2 : 3));
  const now = deleted ? 'deleted' : shown(value, room);
  const before = previous === undefined ? '' : `  before: ${shown(previous.value, room)}`;
  return `${String(revision).padEnd(10)}  ${shown(key, room)}  ${now}${before}`;
}
