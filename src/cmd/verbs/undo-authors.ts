import { authorText } from '../../base/author-text.js';
import { KeychainError } from '../../base/errors.js';
import { counted } from '../../base/progress.js';
import { escaped, say } from '../../base/terminal-text.js';
import type { KeyChange, KeychainClient } from '../../client/client.js';
import { type LastChange, LastChanges } from '../../copy/undo/authors.js';
import { isBy } from '../../model/operations/author.js';
import { type ArchiveFlags, changesOf, type WantedChanges } from './past-changes.js';

/* The authors in `undo`: of the preview, and of `--by`. */

type Period = Omit<WantedChanges, 'mayLack'>;

/** A preview waits this long for its authors: the cluster holds the states that it compares for a minute. */
const previewMs = 20_000;
/** Authors that a summary names. */
const namedMax = 5;

/** For `--by`, which needs every change. */
export async function readAllChanges(
  client: KeychainClient,
  period: Period,
  flags: ArchiveFlags & { readonly by: string },
): Promise<LastChanges> {
  const { isRoot, caller } = await client.auth.status();
  if (!isRoot)
    throw new KeychainError(
      'NOT_PERMITTED',
      `--by needs the role root, which user ${caller} lacks: only root sees authors`,
    );
  const changes = await LastChanges.read(
    () => changesOf(client, { ...period, mayLack: false }, flags),
    (author) => isBy(author, flags.by),
  );
  const all = [...changes.all()];
  if (!all.some(({ own }) => own > 0)) {
    const others = all.length === 0 ? '' : `; the last changes are by ${summaryOf(all)}`;
    say(escaped(`no change since revision ${period.after} is by ${flags.by}${others}`));
  }
  return changes;
}

/** For a preview, which does without authors if it must. Undefined: they are not known. */
export async function readKnownChanges(
  client: KeychainClient,
  period: Period,
  flags: ArchiveFlags,
): Promise<LastChanges | undefined> {
  const until = performance.now() + previewMs;
  async function* inTime(): AsyncIterable<KeyChange> {
    for await (const change of changesOf(client, { ...period, mayLack: true }, flags)) {
      if (performance.now() > until)
        throw new KeychainError(
          'DEADLINE',
          `reading the changes takes more than ${previewMs / 1_000} s`,
        );
      yield change;
    }
  }
  try {
    // The revisions of another timeline are not those of this cluster.
    if (flags.timeline !== undefined || !(await client.auth.status()).isRoot) return undefined;
    return await LastChanges.read(inTime);
  } catch (thrown) {
    say(`the preview names no authors: ${KeychainError.from(thrown).message}`);
    return undefined;
  }
}

/** The authors with the most keys. */
export function summaryOf(changes: Iterable<Pick<LastChange, 'author'>>): string {
  const counts = new Map<string, number>();
  for (const { author } of changes) {
    const name = author === undefined ? 'an unknown author' : authorText(author);
    counts.set(name, (counts.get(name) ?? 0) + 1);
  }
  const named = [...counts]
    .sort(([, a], [, b]) => b - a)
    .slice(0, namedMax)
    .map(([name, keys]) => `${name} (${counted(keys)})`);
  return [
    ...named,
    ...(counts.size > namedMax ? [`${counted(counts.size - namedMax)} more`] : []),
  ].join(', ');
}
