import type { Clock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { type Connection, PlainCall } from './call.js';
import type { Definition, Method, StreamMethod } from './method.js';
import type { Dialer } from './streams/channel.js';
import { openLocalChannel } from './streams/local-channel.js';
import type { Prober } from './streams/probe.js';

/** The calling side of a process. `src/net` has the one with sockets, and the simulator has its own. */
export interface Network extends Prober {
  dialer<Request, Response>(method: Definition<Request, Response>): Dialer<Request, Response>;
  /** One attempt. Rejects with the error of the other process, or with TransportError. @param address host:port */
  call<Request, Response>(
    address: string,
    method: Definition<Request, Response>,
    request: Request,
    options: CallOptions,
  ): Promise<Response>;
  /** Ends all streams and connections. */
  close(): void;
}

export interface CallOptions {
  readonly timeoutMs: number;
  readonly headers?: Readonly<Record<string, string>>;
}

/** A call got no answer. */
export class TransportError extends KeychainError {
  /** False: the request never left, so it has changed nothing. */
  readonly wasSent: boolean;
  readonly why: string;

  constructor(address: string, why: string, wasSent: boolean) {
    super('NOT_SERVING', `${address} could not be asked: ${why}`);
    this.wasSent = wasSent;
    this.why = why;
  }
}

/** A network on which the streams between the roles of one process need no connection. */
export class LocalNetwork implements Network {
  readonly #outside: Network;
  readonly #clock: Clock;
  readonly #connection: Connection;
  readonly #streams = new Map<string, StreamMethod>();

  /** @param connection stands for the caller of local streams; the own process needs no guard */
  constructor(outside: Network, clock: Clock, connection: Connection) {
    this.#outside = outside;
    this.#clock = clock;
    this.#connection = connection;
  }

  /** Streams to these methods at this address stay in the process from now on. */
  offer(address: string, methods: readonly Method[]): void {
    for (const method of methods) {
      if (method.kind === 'stream') this.#streams.set(address + method.definition.path, method);
    }
  }

  dialer<Request, Response>(method: Definition<Request, Response>): Dialer<Request, Response> {
    const outside = this.#outside.dialer(method);
    return {
      dial: (address, handler) => {
        const local = this.#streams.get(address + method.path);
        if (local === undefined) return outside.dial(address, handler);
        const call = new PlainCall('local', this.#connection);
        return openLocalChannel((channel) => local.accept(call, channel), handler, this.#clock);
      },
    };
  }

  readonly call: Network['call'] = (...given) => this.#outside.call(...given);
  readonly probe: Network['probe'] = (...given) => this.#outside.probe(...given);

  close(): void {
    this.#outside.close();
  }
}
