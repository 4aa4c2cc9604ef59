import { leaveDamage } from '../../src/base/errors.js';
import { timeOf } from '../../src/base/output-text.js';
import { revisionBefore } from '../../src/chain/ledger/fold.js';
import { wallOf } from '../../src/chain/ledger/log-time.js';
import { LogFolder, type LogSource } from './folder.js';

/** Says that a node's log is compacted, from which revision and time on it has every change, and where the older ones are. */
export async function tellStart(source: LogSource, say: (text: string) => void): Promise<void> {
  source.tellStart(say);
  const { start, identity } = source;
  if (!(source instanceof LogFolder) || identity.kind !== 'node' || start.index === 0) return;
  // The verb reports damage when it reads the block.
  const block = await source.blockOf(start.index + 1).catch(leaveDamage);
  const first = block?.entries[0];
  const from =
    first &&
    `: it has the changes after revision ${revisionBefore(first)}, from ${timeOf(wallOf(first))} on`;
  say(
    `this history is compacted${from ?? ''}. For older changes, name the servers' --archive in place of the data directory`,
  );
}
