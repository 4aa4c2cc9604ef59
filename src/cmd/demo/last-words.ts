import { open } from 'node:fs/promises';
import { isReason, KeychainError } from '../../base/errors.js';

/** Only this many bytes at the end of a log are read. */
const tailBytes = 8 << 10;

/** Why a process ended, by the last line of its log from byte `from` on; undefined if it logged nothing. */
export async function lastWords(file: string, from: number): Promise<KeychainError | undefined> {
  const log = await open(file, 'r').catch(() => undefined);
  if (log === undefined) return undefined;
  try {
    const { size } = await log.stat();
    const start = Math.max(from, size - tailBytes);
    const { buffer, bytesRead } = await log.read(Buffer.alloc(tailBytes), 0, tailBytes, start);
    const lines = buffer.toString('utf8', 0, bytesRead).split('\n');
    const last = lines.findLast((line) => line.trim() !== '');
    return last === undefined ? undefined : errorIn(last);
  } finally {
    await log.close();
  }
}

/** A line is `REASON: message`, or a JSON object of the log. */
function errorIn(line: string): KeychainError {
  const said = /^([A-Z_]+): (.+)$/.exec(line);
  if (said !== null && isReason(said[1] ?? '')) return errorOf(said[1] ?? '', said[2] ?? '');
  try {
    const { reason, msg } = JSON.parse(line) as { reason?: unknown; msg?: unknown };
    if (typeof msg === 'string') return errorOf(String(reason), msg);
  } catch {
    // The line is not from our log: e.g. the last line of a crash of Node itself.
  }
  return errorOf('', line);
}

function errorOf(reason: string, message: string): KeychainError {
  return new KeychainError(isReason(reason) ? reason : 'INTERNAL', message);
}
