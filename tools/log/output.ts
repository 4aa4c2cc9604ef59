import type { Writable } from 'node:stream';
import { textFor } from '../../src/base/terminal-text.js';

/** Characters collected before they go out. */
const chunkMax = 64 << 10;

type Stream = Writable & { readonly isTTY?: boolean };

/** The reader of a pipe has gone: nothing more is wanted. */
export class PipeClosed extends Error {}

/** Writes lines to a stream, as fast as the stream takes them and never faster. A terminal gets control characters escaped. */
export class Output {
  readonly #stream: Stream;
  #chunk: string[] = [];
  #size = 0;
  #failure: Error | undefined;

  constructor(stream: Stream) {
    this.#stream = stream;
    stream.on('error', (error: NodeJS.ErrnoException) => {
      this.#failure = error.code === 'EPIPE' ? new PipeClosed() : error;
    });
  }

  /** Resolves when more may come; throws PipeClosed if the reader of the pipe has gone. */
  async line(text: string): Promise<void> {
    await this.piece(`${text}\n`);
  }

  /** As `line`, without a line end. */
  async piece(text: string): Promise<void> {
    this.#chunk.push(text);
    this.#size += text.length;
    if (this.#size >= chunkMax) await this.flush();
  }

  async flush(): Promise<void> {
    const text = textFor(this.#stream, this.#chunk.join(''));
    this.#chunk = [];
    this.#size = 0;
    if (this.#failure !== undefined) throw this.#failure;
    if (text === '') return;
    await new Promise<void>((resolve, reject) => {
      this.#stream.write(text, (error) => {
        if (error === null || error === undefined) resolve();
        else reject((error as NodeJS.ErrnoException).code === 'EPIPE' ? new PipeClosed() : error);
      });
    });
  }
}
