import { KeychainError } from '../../base/errors.js';
import type { ArchiveUse } from '../../gen/keychaindb/v1/archive.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { Archive } from './archive.js';
import { type Point, timelineOf } from './layout.js';
import { hasNoTraceOf } from './marker.js';
import { Timeline } from './timeline.js';

/** Milliseconds for each question to the archive. An operator waits for the answer. */
const askMs = 2_000;

/**
 * R36: a recovery must not drop acknowledged writes that the archive still has. Throws CONDITION_FAILED if it has them, or may.
 * @param kept the server whose copy would go on, and the newest entry of that copy
 * @param use where that server remembers that its cluster has archived
 */
export async function refuseIfArchiveIsAhead(
  archive: Archive,
  view: Pick<View, 'clusterId' | 'lineage'>,
  kept: { readonly id: string; readonly index: number; readonly revision: number },
  use: ArchiveUse | undefined,
): Promise<void> {
  const without = `start ${kept.id} without --archive, and run the command again`;
  const refusal = (why: string): KeychainError =>
    new KeychainError('CONDITION_FAILED', `nothing was changed, because the archive ${why}`);
  const timeline = new Timeline(archive.with({ tries: 1, timeoutMs: askMs }), timelineOf(view));
  const unreadable = (error: unknown): never => {
    const { message } = KeychainError.from(error);
    throw refusal(`may have later writes, and can't be read: ${message}. To ignore it, ${without}`);
  };
  const end = await endOf(timeline).catch(unreadable);
  if (end === undefined && use && (await hasNoTraceOf(timeline.archive, use).catch(unreadable)))
    throw refusal(
      `may have later writes, and ${archive.url} lacks all that this cluster has archived: check --archive and its mount. To ignore it, ${without}`,
    );
  if (end === undefined || end.index <= kept.index) return;
  throw refusal(
    `${archive.url} has later writes: it reaches revision ${end.revision}, and the copy of ${kept.id} only ${kept.revision}. Use \`keychaindb archive restore\` (docs/restore.md). To give them up, ${without}`,
  );
}

async function endOf(timeline: Timeline): Promise<Point | undefined> {
  const [segment, { complete }] = await Promise.all([
    timeline.lastSegment(),
    timeline.listSnapshots(),
  ]);
  return [...complete, ...(segment ? [segment.last] : [])].sort((a, b) => b.index - a.index)[0];
}
