import { noBytes } from '../../base/bytes.js';
import { encoded } from '../../base/message-writer.js';
import { type LogRecord, revisionAfter } from '../../data/records.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import { ChainRecord, type Envelope } from '../../gen/keychaindb/v1/log.js';
import { encodeBlock, payloadChecksum } from '../../log/block.js';
import type { Turn } from './turn.js';

/** Appends entries that no client has asked for, in a block of their own. Their time is `wall`, unless the log has a later one. */
export function appendOwn(
  turn: Turn,
  active: View,
  records: readonly LogRecord[],
  wall: number,
): void {
  const { chainId, ledger } = turn.state;
  let { revision } = ledger;
  const entries = records.map((record, i): Envelope => {
    const payload = encoded(ChainRecord, { record });
    revision = revisionAfter(revision, record);
    return {
      generation: active.epoch,
      index: ledger.last.index + 1 + i,
      at: Math.max(ledger.lastAt, wall),
      request: undefined,
      trace: noBytes,
      payload,
      checksum: payloadChecksum(payload),
      isGroup: false,
      ...(active.records > 0 && { revision }),
    };
  });
  turn.append(encodeBlock({ chainId, previous: ledger.last, entries }));
}
