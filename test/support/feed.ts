import { spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import type { Test } from 'tap';
import { main } from '../../tools/lab/processes/command-lines.js';

/** A running `keychaindb watch -o json`, as a collector reads it: only whole lines count. */
export class Feed {
  /** Of the last line. */
  revision = 0;
  stderr = '';
  readonly lines: string[] = [];
  readonly pid: number;
  /** Resolves with the exit code. */
  readonly ended: Promise<number | null>;
  readonly #events = new EventEmitter();
  readonly #kill: () => void;
  #isOver = false;

  /**
   * @param take gets each line in place of `lines`
   * @param nodeFlags for the process
   */
  constructor(
    t: Test,
    words: readonly string[],
    take?: (line: string, revision: number) => void,
    nodeFlags: readonly string[] = [],
  ) {
    const child = spawn(process.execPath, [...nodeFlags, main, 'watch', ...words, '-o', 'json']);
    this.pid = child.pid ?? 0;
    this.#kill = () => child.kill('SIGKILL');
    t.teardown(this.#kill);
    let rest = '';
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      const lines = (rest + text).split('\n');
      rest = lines.pop() ?? '';
      for (const line of lines) {
        this.revision = Number(/\d+/.exec(line));
        if (take === undefined) this.lines.push(line);
        else take(line, this.revision);
      }
      this.#events.emit('change');
    });
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      this.stderr += text;
      this.#events.emit('change');
    });
    this.ended = once(child, 'close').then(([code]) => {
      this.#isOver = true;
      this.#events.emit('change');
      return code;
    });
  }

  /** Rejects if the feed ends before. */
  async until(isSo: () => boolean): Promise<this> {
    while (!isSo()) {
      if (this.#isOver) throw new Error(`the feed has ended at ${this.revision}: ${this.stderr}`);
      await once(this.#events, 'change');
    }
    return this;
  }

  reaches(revision: number): Promise<this> {
    return this.until(() => this.revision >= revision);
  }

  async kill(): Promise<void> {
    this.#kill();
    await this.ended;
  }
}
