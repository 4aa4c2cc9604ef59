/* The loop of `npm run explore`. It runs lines of a shell, so the line that has failed is also the command that replays the failure. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { importsOfFiles } from '../../tools/lab/source/circles.js';
import { allFiles, startsCluster } from '../suites.js';

/** The files that take the seed, by their own import or by that of a helper. Files with clusters are left out. */
export function seededFiles(): readonly string[] {
  const imports = importsOfFiles(fileURLToPath(new URL('../../..', import.meta.url)), ['test']);
  const isSeeded = (path: string): boolean =>
    path === 'test/support/seed.ts' || [...(imports.get(path) ?? [])].some(isSeeded);
  return allFiles().filter((file) => !startsCluster(file) && isSeeded(`test/${file}.test.ts`));
}

/** The command of a kind's next run. `turn` counts up, so that a kind can go through a list. */
export type Kind = (seed: number, turn: number) => string;

export class Explorer {
  readonly replays: string[] = [];
  runs = 0;
  readonly #print: (line: string) => void;
  readonly #limitMs: number;
  #pid: number | undefined;

  /** A command that runs for `limitMs` hangs, and has failed. */
  constructor(print: (line: string) => void, limitMs: number) {
    this.#print = print;
    this.#limitMs = limitMs;
  }

  /** Gives each kind the same share of the time, and each run a seed of its own. Each list begins at a drawn place. */
  async loop(kinds: readonly Kind[], draw: () => number, goesOn: () => boolean): Promise<void> {
    const shares = kinds.map((kind) => ({ kind, turn: draw(), spentMs: 0 }));
    while (goesOn()) {
      const next = shares.reduce((least, each) => (each.spentMs < least.spentMs ? each : least));
      next.spentMs += await this.run(next.kind(draw(), next.turn));
      next.turn += 1;
    }
  }

  /** Returns the milliseconds taken. A command may name narrower commands for its failures, each after "replay: ". */
  async run(command: string): Promise<number> {
    const began = performance.now();
    const child = spawn(command, {
      shell: true,
      detached: true,
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    this.#pid = child.pid;
    let output = '';
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding('utf8').on('data', (chunk: string) => {
        output += chunk;
      });
    const timer = setTimeout(() => {
      output += `\nkilled after ${this.#limitMs / 1_000} s`;
      this.signal('SIGKILL');
      // A program in another process group may hold the pipes open.
      child.stdout.destroy();
      child.stderr.destroy();
    }, this.#limitMs);
    const [code] = await once(child, 'close');
    clearTimeout(timer);
    this.#pid = undefined;
    this.runs += 1;
    const tookMs = performance.now() - began;
    this.#print(`${code === 0 ? 'ok' : 'FAILED'} (${Math.round(tookMs / 1_000)} s): ${command}`);
    if (code !== 0) {
      this.#print(output);
      const named = output.match(/(?<=\breplay: )npm run .*/g);
      this.replays.push(...(named ?? [command]));
    }
    return tookMs;
  }

  /** Signals the running command with all its processes. They are a group of their own, which Ctrl-C does not reach. */
  signal(signal: NodeJS.Signals): void {
    try {
      if (this.#pid !== undefined) process.kill(-this.#pid, signal);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
    }
  }
}
