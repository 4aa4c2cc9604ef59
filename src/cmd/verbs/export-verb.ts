import { once } from 'node:events';
import type { Command } from 'commander';
import { lineOf } from '../../backup/key-line.js';
import { exitCodes } from '../../base/exit-codes.js';
import { Progress } from '../../base/progress.js';
import { say, textFor } from '../../base/terminal-text.js';
import { flag } from '../flags/options.js';
import { client, verb } from './client-command.js';
import { type ClientFlags, countKeys, output, withClient } from './verbs.js';

/** Keys in one answer, and milliseconds that it may take. */
const page = { limit: 1_000, timeoutMs: 60_000 };

export function exportVerb(): Command {
  return client('export', 'print keys and values as lines of JSON, as of one revision')
    .addOption(flag('--prefix <prefix>', 'only keys with this prefix'))
    .action(verb(run));
}

function run(flags: ClientFlags & { readonly prefix?: string }): Promise<number> {
  const { prefix = '' } = flags;
  return withClient(flags, async (client) => {
    const total = await countKeys(client, prefix);
    const progress = new Progress({ unit: 'keys exported', total, printsData: true });
    let count = 0;
    for await (const entry of client.entries({ ...page, prefix })) {
      count += 1;
      progress.at(count);
      // A slow reader of the pipe must not fill the memory.
      if (!output().write(textFor(output(), `${lineOf(entry)}\n`))) await once(output(), 'drain');
    }
    say(`${count} keys`);
    return exitCodes.ok;
  });
}
