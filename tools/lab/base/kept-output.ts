import { Writable } from 'node:stream';
import { Output } from '../../log/output.js';
import { Progress } from '../../log/progress.js';
import type { LogIo } from '../../log/verb.js';

/** Keeps the output of a verb of `keychaindb log`. */
export class KeptOutput {
  stdout = '';
  readonly stderr: string[] = [];
  /** Damaged records that were skipped. */
  skipped = 0;
  readonly io: LogIo;

  constructor() {
    const stream = new Writable({
      decodeStrings: false,
      write: (chunk, _encoding, done) => {
        this.stdout += String(chunk);
        done();
      },
    });
    const say = (text: string): void => {
      this.stderr.push(text);
    };
    this.io = {
      out: new Output(stream),
      say,
      progress: (total) => new Progress({ unit: 'entries', total, say: () => undefined }),
      damaged: (describe) => (damage) => {
        this.skipped += 1;
        say(`skipped: ${describe(damage)}`);
      },
    };
  }

  /** Runs a verb in this process. Resolves with its exit code, or rejects with its error. */
  async run(verb: (io: LogIo) => Promise<number>): Promise<number> {
    const code = await verb(this.io);
    await this.io.out.flush();
    return code;
  }
}
