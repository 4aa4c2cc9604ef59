import { possibleChanges } from '../../model/operations/earlier-changes.js';
import { rangeOfName, rangeOfPrefix } from '../../model/operations/key-range.js';
import type { Ledger } from '../ledger/ledger.js';
import type { KeyIndex } from '../store/key-index.js';
import type { Figures } from '../store/version-figures.js';
import type { ClientWatch } from './feed.js';

/** A watch of more keys than this is decided by the summary alone: all clients reconnect at the same moment. */
const scannedKeysMax = 2_000;

/**
 * M1: a client comes from etcd with a watch that may be older than the snapshot, and many give up if that is refused. True: the watch
 * begins before history, and its keys have not changed from there through the snapshot.
 */
export function hasMissedNothing(
  { historyFrom, committedUsers }: Pick<Ledger, 'historyFrom' | 'committedUsers'>,
  index: KeyIndex,
  { keys, next }: Pick<ClientWatch, 'keys' | 'next'>,
): boolean {
  const { standby, earlierChanges } = committedUsers;
  if (standby?.snapshotRevision !== historyFrom || next === 0 || next > historyFrom) return false;
  const isOlder = (version: Figures): boolean => !version.isDamaged && version.revision < next;
  const version = keys.type === 'key' ? index.find(keys.name, historyFrom) : undefined;
  if (version !== undefined) return isOlder(version);
  const range =
    keys.type === 'key'
      ? rangeOfName(keys.name)
      : keys.type === 'prefix'
        ? rangeOfPrefix(keys.prefix)
        : keys;
  const possible = possibleChanges(earlierChanges, range, next);
  if (possible !== 'puts') return possible === 'none';
  let [count, isQuiet] = [0, true];
  index.scan(range, historyFrom, false, (found) => {
    count += 1;
    isQuiet = count <= scannedKeysMax && isOlder(found.version);
    return isQuiet;
  });
  return isQuiet;
}
