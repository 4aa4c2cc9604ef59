import type { Clock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import type { Random } from '../base/random.js';
import type { WatchRequest, WatchResponse, WatchStart } from '../gen/keychaindb/v1/kv.js';
import { type OpenChanges, watchedChanges } from '../rpc/retry/watched-changes.js';
import {
  type LastCluster,
  type OpenWatch,
  ResumingWatches,
  type WatchReader,
} from '../rpc/retry/watches.js';
import type { Dialer } from '../rpc/streams/channel.js';
import { Keepalive } from '../rpc/streams/keepalive.js';
import { pings } from '../rpc/streams/pings.js';
import { clientClosed } from './cancellation.js';
import { withCallerStack, withStack } from './checked-methods.js';
import type { Watch, WatchOptions } from './keychain-client.js';
import { watchLook } from './limits.js';
import type { Login } from './login.js';
import type { Operations } from './operations.js';
import type { ProxyConnection } from './proxy-connection.js';
import { watchStartOf } from './read-requests.js';
import type { Rotation } from './rotation.js';

export interface WatchesOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly targets: Rotation<{ readonly connection: Pick<ProxyConnection, 'watch'> }>;
  /** Absent: the client has no user. */
  readonly login?: Login | undefined;
  readonly lastCluster?: LastCluster;
  readonly operations?: Pick<Operations, 'hasReached' | 'whySilent' | 'timeoutOf' | 'holdUntil'>;
}

export type ClientWatch = OpenChanges & Watch;

/** The watches of a client, on one stream to the endpoint in use. */
export class Watches {
  readonly #link: Keepalive;
  readonly #watches: ResumingWatches;
  readonly #options: WatchesOptions;

  constructor(options: WatchesOptions) {
    const { clock, random, targets, lastCluster } = options;
    this.#options = options;
    this.#link = new Keepalive({ clock, ...watchLook });
    let target = targets.current;
    const proxies: Dialer<WatchRequest, WatchResponse> = {
      dial: (_, handler) => target.connection.watch(handler),
    };
    const dialer = this.#link.dialer(proxies, pings.watch);
    this.#watches = new ResumingWatches({
      clock,
      random,
      lastCluster,
      reportsLags: true,
      dial: (handler) => {
        target = targets.current;
        return dialer.dial('', handler);
      },
      lost: () => targets.leave(target),
    });
  }

  open(options: WatchOptions): ClientWatch {
    const start = watchStartOf(options);
    let settle: Settle = () => undefined;
    const begun = new Promise<KeychainError | undefined>((resolve) => {
      settle = resolve;
    });
    const changes = watchedChanges(
      { open: (_, reader) => this.#begin(start, reader, options, settle) },
      start,
      options,
      this.#options.clock,
    );
    if (start.revision === 0) this.#options.operations?.holdUntil(begun.then(() => undefined));
    const next = changes.next.bind(changes);
    return Object.assign(changes, {
      next: () => withCallerStack(next),
      async ready() {
        const error = await begun;
        if (error !== undefined) throw withStack(error);
      },
      [Symbol.asyncDispose]: async () => void (await changes.return()),
    });
  }

  /** Logs in first. A watch waits through any outage, but not for addresses at which no server has ever answered. */
  #begin(start: WatchStart, reader: WatchReader, options: WatchOptions, settle: Settle): OpenWatch {
    const { clock, login, operations } = this.#options;
    let watch: OpenWatch | undefined;
    let isOver = false;
    const end = (error: KeychainError): void => {
      isOver = true;
      cancelTimer?.();
      settle(error);
      watch?.close();
    };
    const refuse = (error: KeychainError): void => {
      end(error);
      reader.refuse(error);
    };
    const giveUp = (): void => {
      if (operations?.hasReached === false) refuse(unreached(operations.whySilent()));
    };
    const cancelTimer =
      operations?.hasReached === false
        ? clock.after(Math.max(0, operations.timeoutOf(options)), () => clock.soon(giveUp))
        : undefined;
    const tell: WatchReader['tell'] = (changes, revision) => {
      settle(undefined);
      reader.tell(changes, revision);
    };
    const open = (): void => {
      const isFull: WatchReader['isFull'] = (changes) => reader.isFull(changes);
      const unreadMs = (): number => reader.unreadMs?.() ?? 0;
      if (!isOver) watch = this.#watches.open(start, { isFull, unreadMs, tell, refuse }, login);
    };
    const opened = login?.ready(() => !isOver)?.then(open, refuse) ?? Promise.resolve(open());
    return {
      resume: () => watch?.resume(),
      askProgress: (told) => void opened.then(() => watch?.askProgress(told)),
      close: () => end(new KeychainError('CANCELLED', 'the watch was ended before it began')),
    };
  }

  close(): void {
    this.#watches.close(clientClosed());
    this.#link.close();
  }
}

/** Says that a watch has begun, or why it never will. Only the first call counts. */
type Settle = (error: KeychainError | undefined) => void;

function unreached(cause: Error): KeychainError {
  return new KeychainError(
    'DEADLINE',
    `the watch reached no endpoint in time; ${cause.message}`,
    {},
    cause,
  );
}
