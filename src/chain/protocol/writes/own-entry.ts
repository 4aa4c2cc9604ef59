import { noBytes } from '../../../base/bytes.js';
import { encoded } from '../../../base/message-writer.js';
import type { View } from '../../../gen/keychaindb/v1/coordinator.js';
import { ChainRecord, type Envelope } from '../../../gen/keychaindb/v1/log.js';
import { encodeBlock, payloadChecksum } from '../../../log/block.js';
import { type LogRecord, revisionAfter } from '../../../model/operations/records.js';
import { isClockStep, offsetMsMin, type Stamp } from '../../ledger/log-time.js';
import type { ClockReading, NodeState } from '../state.js';
import { type Turn, viewAsHead } from '../turn.js';

/**
 * R40: the times of the next entry. A clock far behind the log was stepped back while no head saw it.
 * @param wall this node's own clock
 * @param stepMs a step of the cluster's clock that the log lacks
 */
export function stampOf(
  { ledger, clockCorrectionMs = 0 }: NodeState,
  wall: number,
  stepMs = 0,
): Stamp {
  const time = wall + clockCorrectionMs;
  const stepped = Math.round((ledger.clockOffsetMs ?? 0) + stepMs);
  const behindMs = Math.max(0, ledger.lastAt + stepped - time);
  const offset = isClockStep(behindMs) ? stepped - behindMs : stepped;
  if (Math.abs(offset) < offsetMsMin) return { at: Math.max(ledger.lastAt, time) };
  return { at: Math.max(ledger.lastAt, time - offset), clockOffsetMs: offset };
}

/** Takes the correction of a tick, before `lastTick` does. The head logs a step of the cluster's clock, even if no client writes. */
export function followClock(turn: Turn, { now, wall }: ClockReading, correctionMs: number): void {
  const { state } = turn;
  const { lastTick: last, clockCorrectionMs: before, ledger } = state;
  state.clockCorrectionMs = correctionMs;
  const active = viewAsHead(state);
  if (active === undefined || last === undefined || before === undefined) return;
  const movedMs = wall + correctionMs - (last.wall + before) - (now - last.now);
  const stamp = stampOf(state, wall, isClockStep(movedMs) ? movedMs : 0);
  if (stamp.clockOffsetMs !== ledger.clockOffsetMs)
    appendStamped(turn, active, [{ $case: 'nothing', value: {} }], stamp);
}

/** Appends entries that no client has asked for, in a block of their own. */
export function appendOwn(
  turn: Turn,
  active: View,
  records: readonly LogRecord[],
  wall: number,
): void {
  appendStamped(turn, active, records, stampOf(turn.state, wall));
}

export function appendStamped(
  turn: Turn,
  active: View,
  records: readonly LogRecord[],
  stamp: Stamp,
): void {
  const { chainId, ledger } = turn.state;
  let { revision } = ledger;
  const entries = records.map((record, i): Envelope => {
    const payload = encoded(ChainRecord, { record });
    revision = revisionAfter(revision, record);
    return {
      generation: active.epoch,
      index: ledger.last.index + 1 + i,
      ...stamp,
      request: undefined,
      trace: noBytes,
      payload,
      checksum: payloadChecksum(payload),
      isGroup: false,
      revision,
    };
  });
  turn.append(encodeBlock({ chainId, previous: ledger.last, entries }));
}
