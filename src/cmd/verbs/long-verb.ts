import { KeychainError } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import { Progress } from '../../base/progress.js';
import { say } from '../../base/terminal-text.js';
import { untilStopped } from '../terminal/process.js';

/** The progress of a long verb, which can be interrupted between its steps and tidies up then. */
export class Steps {
  readonly #progress: Progress;
  #isStopped = false;

  constructor(unit: string) {
    this.#progress = new Progress({ unit });
  }

  /** Shows the progress. Throws after an interrupt. */
  readonly progress = (count: number, total?: number): void => {
    if (this.#isStopped) throw new KeychainError('SHUTTING_DOWN', 'this was interrupted');
    this.#progress.at(count, total);
  };

  /** Returns the exit code of the work. */
  async run(work: () => Promise<number>): Promise<number> {
    void untilStopped().then(() => {
      this.#isStopped = true;
    });
    try {
      return await work();
    } catch (thrown) {
      if (!this.#isStopped) throw thrown;
      say('interrupted: nothing is left of it');
      return exitCodes.interrupted;
    } finally {
      this.#progress.clear();
    }
  }
}
