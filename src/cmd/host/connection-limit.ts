import type { Socket } from 'node:net';
import type { Clock } from '../../base/clock.js';
import { descriptorReserve } from '../../base/process-usage.js';
import { RareNotice } from '../../base/rare-notice.js';
import { whenClosed } from '../../net/socket/sockets.js';

/**
 * Counts the accepted connections of a process, and refuses further ones before its file descriptors run out: a store that can't
 * open a file ends the process. Other processes of the cluster may use half of the reserve, so clients never lock them out.
 */
export class ConnectionLimit {
  /** Connections above which clients are refused. */
  readonly clientsMax: number;
  readonly #processesMax: number;
  readonly #descriptors: number;
  readonly #clock: Pick<Clock, 'monotonic'>;
  readonly #notice: RareNotice;
  #open = 0;

  /** @param descriptors the limit of open files */
  constructor(descriptors: number, clock: Pick<Clock, 'monotonic'>, warn: (text: string) => void) {
    const reserve = descriptorReserve(descriptors);
    this.clientsMax = Math.floor(descriptors - reserve);
    this.#processesMax = Math.floor(descriptors - reserve / 2);
    this.#descriptors = descriptors;
    this.#clock = clock;
    this.#notice = new RareNotice(warn);
  }

  get open(): number {
    return this.#open;
  }

  /** False: the connection must be closed. */
  admits(socket: Socket, from: 'client' | 'process'): boolean {
    if (this.#open >= (from === 'client' ? this.clientsMax : this.#processesMax)) {
      const text = `new connections are refused: ${this.#open} are open, and the store needs the rest of the ${this.#descriptors} file descriptors. Look for clients that leave connections open, or raise the limit (ulimit -n, LimitNOFILE)`;
      this.#notice.say(text, this.#clock.monotonic());
      return false;
    }
    this.#open += 1;
    whenClosed(socket, () => {
      this.#open -= 1;
    });
    return true;
  }
}
