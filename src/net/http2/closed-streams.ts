/** The newest streams that are over. Frames of a client that arrive after a stream was reset are no fault of the client. */
export class ClosedStreams {
  /** Odd numbers, as clients use them; plus one if the server has reset the stream. */
  readonly #ids = new Int32Array(256);
  #next = 0;

  add(id: number, isReset: boolean): void {
    this.#ids[this.#next] = isReset ? id + 1 : id;
    this.#next = (this.#next + 1) % this.#ids.length;
  }

  isReset(id: number): boolean {
    return this.#ids.includes(id + 1);
  }

  has(id: number): boolean {
    return this.#ids.includes(id) || this.isReset(id);
  }
}
