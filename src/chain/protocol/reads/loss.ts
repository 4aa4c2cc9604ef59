import type { NodeState } from '../state.js';

/**
 * R27: the members that were given up may have shown revisions that this chain lacks. Is the entry that makes these numbers unusable still to
 * be committed?
 */
export function awaitsLossEntry({ active, ledger }: NodeState): boolean {
  return ledger.watermark.generation < (active?.recoveredEpoch ?? 0);
}
