import type { Command } from 'commander';
import { shown } from '../../tools/log/text.js';
import { exitCodes } from '../base/exit-codes.js';
import { padded } from '../base/terminal-text.js';
import type { KeyChange, WatchOptions } from '../client/client.js';
import { changesJson } from '../proxy/http/json.js';
import { client, verb } from './client-command.js';
import { explicitFlag, flag, wholeNumber } from './options.js';
import { type ClientFlags, print, terminalWidth, withClient } from './verbs.js';

interface WatchFlags extends ClientFlags {
  readonly prefix: boolean;
  readonly revision?: number;
  readonly previous: boolean;
}

/** Prints changes until it is interrupted. */
export function watch(): Command {
  return client('watch', 'print the changes of a key as they come')
    .argument('<key>')
    .addOption(explicitFlag('--prefix', 'of all keys that begin so').default(false))
    .addOption(
      flag('--revision <revision>', 'also older changes, from this revision on').argParser(
        wholeNumber(1, Number.MAX_SAFE_INTEGER),
      ),
    )
    .addOption(flag('--previous', 'show the replaced values, too').default(false))
    .action(verb(follow));
}

function follow(key: string, flags: WatchFlags): Promise<number> {
  const { prefix, revision, previous } = flags;
  const options: WatchOptions = {
    ...(prefix ? { prefix: key } : { key }),
    ...(revision !== undefined && { revision }),
    previous,
  };
  return withClient(flags, async (client) => {
    for await (const told of client.watch(options)) {
      if (flags.output === 'json') print(changesJson(told.revision, told.changes));
      else for (const change of told.changes) print(textOf(change));
    }
    return exitCodes.ok;
  });
}

/** Revision, key and value on one line. */
function textOf({ revision, key, deleted, value, previous }: KeyChange): string {
  const room = Math.floor((terminalWidth() - 16) / (previous === undefined ? 2 : 3));
  const now = deleted ? 'deleted' : shown(value, room);
  const before = previous === undefined ? '' : `  before: ${shown(previous.value, room)}`;
  return `${padded(`${revision}`, 10)}  ${shown(key, room)}  ${now}${before}`;
}
