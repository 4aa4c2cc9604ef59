import pino, { type Logger } from 'pino';
import { memoryBounds } from '../base/memory-bounds.js';
import type { LogLevel } from './log-levels.js';
import type { Instance } from './span.js';

export type { Logger } from 'pino';

/** Bytes that may wait while the file takes nothing; newer lines are lost. */
const waitingBytesMax = memoryBounds.logLines.all;

/**
 * Logs one JSON object per line to stderr. Lines are written at once, so that the last words of a dying process are kept.
 * If a line can't be written, e.g. on a full disk, it is lost and counted by `lost`; this never ends the process.
 */
export function startLog(
  { service, instance }: Instance,
  level: LogLevel,
  lost: () => void = () => undefined,
): Logger {
  const destination = pino.destination({ dest: 2, sync: true, maxLength: waitingBytesMax });
  destination.on('error', lost);
  destination.on('drop', lost);
  return pino(
    {
      level,
      base: { service, instance },
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
    },
    destination,
  );
}
