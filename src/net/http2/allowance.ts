/** The bytes that a client may send before it is granted more, on one stream or on its connection. */
export class Allowance {
  readonly #full: number;
  #left: number;
  /** Taken from the client's bytes, and not granted anew yet. */
  #ungranted = 0;

  constructor(bytes: number) {
    this.#full = bytes;
    this.#left = bytes;
  }

  /** False: the client has sent more than it may. */
  use(bytes: number): boolean {
    this.#left -= bytes;
    return this.#left >= 0;
  }

  /** @returns the bytes to grant now; 0 while they are too few for a frame */
  free(bytes: number): number {
    this.#ungranted += bytes;
    if (this.#ungranted < this.#full / 2) return 0;
    const granted = this.#ungranted;
    this.#left += granted;
    this.#ungranted = 0;
    return granted;
  }
}
