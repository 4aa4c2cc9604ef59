import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';

/** An outside program that runs beside a cluster, with its output in a file. */
export class Program {
  readonly #child: ChildProcess;
  readonly #logFile: string;

  /** @param user runs it as this user of the system, which needs root */
  constructor(words: readonly string[], logFile: string, user?: string) {
    const asUser = user === undefined ? [] : ['--reuid', user, '--regid', user, '--init-groups'];
    const output = openSync(logFile, 'a');
    // The kernel ends the program if this process dies first.
    this.#child = spawn('setpriv', [...asUser, '--pdeathsig', 'TERM', ...words], {
      cwd: '/',
      stdio: ['ignore', output, output],
    });
    closeSync(output);
    this.#logFile = logFile;
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  get isRunning(): boolean {
    return this.#child.exitCode === null && this.#child.signalCode === null;
  }

  get log(): string {
    return readFileSync(this.#logFile, 'utf8');
  }

  /** Polls until the condition holds; a rejection counts as false. Fails with the end of the log, at once if the program exits. */
  async until(what: string, isSo: () => Promise<boolean>, timeoutMs = 90_000): Promise<void> {
    const deadline = performance.now() + timeoutMs;
    for (;;) {
      const result = await isSo().catch(String);
      if (result === true) return;
      if (!this.isRunning || performance.now() > deadline) {
        throw new Error(`not seen: ${what} (${result})\n${this.log.slice(-3_000)}`);
      }
      await setTimeout(200);
    }
  }

  async stop(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    if (!this.isRunning) return;
    const exited = once(this.#child, 'exit');
    this.#child.kill(signal);
    await exited;
  }
}
