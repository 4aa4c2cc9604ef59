import type { Socket } from 'node:net';

/**
 * Requests of one connection that run at a time. Answers go out in order: the answer to a later request would hold memory
 * that the first request may wait for.
 */
export const pipelinedMax = 1;

/** The requests of one connection, in order. While requests wait, nothing more is read from the connection. */
export class Pipeline {
  readonly #socket: Socket;
  #active = 0;
  #waiting: (() => void)[] = [];

  constructor(socket: Socket) {
    this.#socket = socket;
    // Node's server resumes reading after each request that it has read.
    socket.on('resume', () => {
      if (this.#waiting.length > 0) socket.pause();
    });
  }

  /** Calls `begin` when it is the request's turn. Call `ended` once for each request that has begun. */
  add(begin: () => void): void {
    if (this.#active < pipelinedMax) {
      this.#active += 1;
      begin();
      return;
    }
    this.#waiting.push(begin);
    this.#socket.pause();
  }

  ended(): void {
    this.#active -= 1;
    if (this.#socket.destroyed) this.#waiting = [];
    const next = this.#waiting.shift();
    if (next === undefined) return;
    if (this.#waiting.length === 0) this.#socket.resume();
    this.add(next);
  }
}
