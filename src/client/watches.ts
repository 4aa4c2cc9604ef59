import type { Clock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import type { Random } from '../base/random.js';
import type { WatchRequest, WatchResponse } from '../gen/keychaindb/v1/kv.js';
import { watchedChanges } from '../retry/watched-changes.js';
import { ResumingWatches, type Watching } from '../retry/watches.js';
import type { Dialer } from '../wire/channel.js';
import { Keepalive } from '../wire/keepalive.js';
import { pings } from '../wire/pings.js';
import type { Changes, WatchOptions } from './keychain-client.js';
import { watchLook } from './limits.js';
import type { Login } from './login.js';
import type { ProxyConnection } from './proxy-connection.js';
import { watchStartOf } from './read-requests.js';
import type { Rotation } from './rotation.js';

export interface WatchesOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly targets: Rotation<{ readonly connection: Pick<ProxyConnection, 'watch'> }>;
  /** Absent: the client has no user. */
  readonly login?: Login | undefined;
}

/** The watches of a client, on one stream to the endpoint in use. */
export class Watches {
  readonly #link: Keepalive;
  readonly #watches: ResumingWatches;
  readonly #login: Login | undefined;

  constructor({ clock, random, targets, login }: WatchesOptions) {
    this.#login = login;
    this.#link = new Keepalive({ clock, ...watchLook });
    let target = targets.current;
    const proxies: Dialer<WatchRequest, WatchResponse> = {
      dial: (_, handler) => target.connection.watch(handler),
    };
    const dialer = this.#link.dialer(proxies, pings.watch);
    this.#watches = new ResumingWatches({
      clock,
      random,
      dial: (handler) => {
        target = targets.current;
        return dialer.dial('', handler);
      },
      lost: () => targets.leave(target),
    });
  }

  open(options: WatchOptions): AsyncGenerator<Changes, void> {
    const login = this.#login;
    const watching: Watching = {
      open: (start, reader) => this.#watches.open(start, reader, login),
    };
    const changes = watchedChanges(watching, watchStartOf(options), options);
    return login === undefined ? changes : afterLogin(login, changes);
  }

  close(): void {
    this.#watches.close(new KeychainError('SHUTTING_DOWN', 'this client was closed'));
    this.#link.close();
  }
}

async function* afterLogin(login: Login, changes: AsyncGenerator<Changes, void>): typeof changes {
  await login.ready();
  yield* changes;
}
