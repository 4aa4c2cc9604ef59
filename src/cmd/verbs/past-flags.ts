import { systemClock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { escaped, say } from '../../base/terminal-text.js';
import type { KeychainClient } from '../../client/client.js';
import { clockAheadMs } from '../../copy/past/cluster.js';
import { Past } from '../../copy/past/past.js';
import { archiveReadFlags } from '../flags/archive-flags.js';
import type { FlagsOf } from '../flags/command.js';
import type { pastTime } from '../flags/parsers.js';

/* What `watch`, `history` and `undo` share: the reader of the past, and its times. */

export const pastFlags = {
  '--archive <url>': {
    help: 'Read what the cluster has compacted from this archive. The default is the archive that the servers name.',
  },
  ...archiveReadFlags,
} as const;

/** Messages may quote keys and authors. */
export function notice(text: string): void {
  say(escaped(text));
}

export function pastOf(
  client: KeychainClient,
  { archive, archiveKeyFile }: FlagsOf<typeof pastFlags>,
): Past {
  return new Past({ client, clock: systemClock, notice, archive, archiveKeyFile });
}

/** A time further ahead than clocks differ has a wrong date or zone. */
const aheadMsMax = 60_000;

/** The time of a flag by the cluster's clock. Rejects with BAD_REQUEST if it is in the future. */
export async function clusterTime(
  client: KeychainClient,
  flag: string,
  given: ReturnType<typeof pastTime>,
): Promise<number> {
  const aheadMs = clockAheadMs((await client.chainStatus()).nodes, Date.now());
  if (aheadMs !== 0) {
    const how = `${Math.round(Math.abs(aheadMs) / 1_000)} s ${aheadMs > 0 ? 'ahead of' : 'behind'}`;
    say(`this machine's clock is ${how} the cluster's: ${flag} goes by the cluster's`);
  }
  const time = given.time - (given.isRelative ? aheadMs : 0);
  if (time <= Date.now() - aheadMs + aheadMsMax) return Math.max(0, Math.floor(time));
  const message = `${flag} ${new Date(time).toISOString()} is in the future: check its date and zone`;
  throw new KeychainError('BAD_REQUEST', message);
}
