import { KeychainError } from '../../src/base/errors.js';
import { exitCodeOf, exitCodes } from '../../src/base/exit-codes.js';
import { say } from '../../src/base/terminal-text.js';
import type { LogDamage } from './folder.js';
import { Output, PipeClosed } from './output.js';
import { Progress } from './progress.js';

/** Output and messages of every verb of `keychaindb log`. */
export interface LogIo {
  readonly out: Output;
  /** For messages: stderr. */
  readonly say: (text: string) => void;
  /** Reports the progress of a long run. */
  readonly progress: (total: number, from?: number) => Progress;
  /** Counts and names damage that is skipped, so that the verb ends with exit code 6. */
  readonly damaged: (describe: (damage: LogDamage) => string) => (damage: LogDamage) => void;
}

/**
 * Runs a verb and ends the process, since a store can't be closed after its iterator has met damage. Exit codes: docs/reference/errors.md; 6
 * if the log is damaged or a check found a fault, 0 if the reader of a pipe has gone.
 */
export async function runVerb(verb: (io: LogIo) => Promise<number>): Promise<never> {
  const out = new Output(process.stdout);
  let skipped = 0;
  const io: LogIo = {
    out,
    say,
    progress: (total, from) =>
      new Progress({ unit: 'entries', total, from: from ?? 0, printsData: true }),
    damaged: (describe) => (damage) => {
      skipped += 1;
      say(`skipped: ${describe(damage)}`);
    },
  };
  try {
    const code = await verb(io);
    await out.flush();
    process.exit(code === exitCodes.ok && skipped > 0 ? exitCodes.unhealthy : code);
  } catch (thrown) {
    if (thrown instanceof PipeClosed) process.exit(exitCodes.ok);
    const error = KeychainError.from(thrown);
    // The output from before the error is shown first.
    await out.flush().catch(() => undefined);
    say(`${error.reason}: ${error.message}`);
    process.exit(error.reason === 'CORRUPT' ? exitCodes.unhealthy : exitCodeOf(error));
  }
}
