import { compactJson } from '../../api/json/json.js';
import { exitCodes } from '../../base/exit-codes.js';
import { plain, say } from '../../base/terminal-text.js';
import type { KeychainClient } from '../../client/client.js';
import { ArchiveService } from '../../gen/keychaindb/v1/archive.js';
import { durationTo, wholeNumber } from '../flags/parsers.js';
import { confirm } from '../terminal/input.js';
import { print } from '../terminal/output.js';
import { type ClientFlags, clientCommand, yesFlags } from './client-command.js';
import { callLong } from './long-call.js';

export const compact = clientCommand('compact', {
  help: 'Discard the history before a revision.',
  examples: ['compact 5000', 'compact 5000 --erase'],
  args: {
    '<revision>': {
      help: 'This becomes the oldest revision that can be read.',
      parse: wholeNumber(1),
    },
  },
  flags: {
    '--erase': {
      help: 'Also delete the replaced values from all disks, and all earlier states from the archive.',
      variable: false,
    },
    '--wait <duration>': {
      help: 'With --erase, wait this long for the servers, and for the archive. The default is 10m.',
      parse: durationTo(86_400_000, '1d', Infinity),
      variable: false,
    },
    ...yesFlags,
  },
  async run(client, { revision }, flags) {
    if (flags.erase) return erase(client, revision, flags);
    const response = await client.compact(revision);
    const text = `history begins at revision ${revision}${response.changed ? '' : ' or later, as before'}`;
    print(flags.output === 'json' ? compactJson(response) : text);
    return exitCodes.ok;
  },
});

async function erase(
  client: KeychainClient,
  revision: number,
  flags: ClientFlags & { readonly wait?: number; readonly yes?: boolean },
): Promise<number> {
  const what = `the values that were replaced by revision ${revision}`;
  await confirm(
    `This deletes ${what} from all servers. The archive will restore no state from before now, and loses its former timelines.`,
    flags,
  );
  const request = { revision, timeoutMs: Math.ceil(flags.wait ?? 600_000) };
  const call = { method: ArchiveService.erase, request, waitMs: 2 * request.timeoutMs };
  await client.compact(revision);
  let { left, needsCompaction } = await callLong(client, flags, call);
  while (needsCompaction > 0) {
    say(
      `history begins at revision ${needsCompaction}, which was stored together with ${revision}`,
    );
    await client.compact(needsCompaction);
    ({ left, needsCompaction } = await callLong(client, flags, call));
  }
  const lines =
    left.length === 0
      ? [`${what} are erased`]
      : [`${what} may be left. Remove the cause, and run this again.`, ...left.map(plain)];
  print(
    flags.output === 'json' ? JSON.stringify({ revision: `${revision}`, left }) : lines.join('\n'),
  );
  return left.length === 0 ? exitCodes.ok : exitCodes.unhealthy;
}
