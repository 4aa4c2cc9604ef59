import type { LogPosition } from '../../gen/keychaindb/v1/kv.js';

/**
 * What the watermark of any node says about the entry of a staged result (R15).
 *
 * One head makes all entries of a generation, each index once, and cuts none of them meanwhile. So a committed entry proves all earlier
 * ones of its generation. An entry of a later generation proves nothing: its head may have lacked the staged one.
 */
export function fateOf(
  staged: LogPosition,
  watermark: LogPosition,
): 'committed' | 'pending' | 'unknown' {
  if (watermark.lineage !== staged.lineage) return 'unknown';
  if (watermark.generation > staged.generation) return 'unknown';
  const isReached = watermark.generation === staged.generation && watermark.index >= staged.index;
  return isReached ? 'committed' : 'pending';
}
