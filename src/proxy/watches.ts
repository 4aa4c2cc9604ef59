import { distinctUntilChanged, filter, type Observable, type Subscription } from 'rxjs';
import type { Clock } from '../base/clock.js';
import { KeychainError, overloaded } from '../base/errors.js';
import { watchesMax } from '../base/memory-bounds.js';
import type { Random } from '../base/random.js';
import { clientSilenceMs, type Timing } from '../base/timing.js';
import type { Member, View } from '../gen/keychaindb/v1/coordinator.js';
import type { WatchRequest, WatchResponse, WatchStart } from '../gen/keychaindb/v1/kv.js';
import { servingOf } from '../model/view.js';
import {
  type ClientWatches,
  type ListedWatch,
  type OpenWatch,
  ResumingWatches,
  type WatchReader,
} from '../rpc/retry/watches.js';
import type { Acceptor, ChannelHandler, Dialer } from '../rpc/streams/channel.js';
import { Keepalive } from '../rpc/streams/keepalive.js';
import { pings } from '../rpc/streams/pings.js';
import { WatchMemory } from '../rpc/streams/send-window.js';
import type { Logins } from './login/logins.js';
import { replicasFor } from './routing/route.js';
import { acceptWatches } from './watch-stream.js';
import { type WatchTelemetry, WatchTraces } from './watch-traces.js';

export interface WatchesOptions {
  readonly view$: Observable<View>;
  readonly nodes: Dialer<WatchRequest, WatchResponse>;
  /** The id of the node in the same process. */
  readonly near?: string;
  /** Does that node take watches? */
  readonly nearReady$?: Observable<boolean> | undefined;
  readonly logins: Pick<Logins, 'watch' | 'useToken'>;
  readonly clock: Clock;
  readonly random: Random;
  readonly timing: Pick<Timing, 'heartbeatMs' | 'detectionMs'>;
  /** Absent: no spans are recorded. */
  readonly telemetry?: WatchTelemetry;
}

/** The watches of all clients of this proxy, at one node: if it dies, leaves the chain or falls silent, at another one. */
export class ProxyWatches implements ClientWatches {
  readonly memory = new WatchMemory();
  readonly accept: Acceptor<WatchResponse, WatchRequest>;
  readonly #options: WatchesOptions;
  readonly #nodes: Keepalive;
  readonly #clients: Keepalive;
  readonly #watches: ResumingWatches;
  readonly #traces: WatchTraces | undefined;
  readonly #views: Subscription;
  #view: View | undefined;
  /** The node that was dialed last, and the one that was lost last. */
  #node: string | undefined;
  #lost: string | undefined;

  constructor(options: WatchesOptions) {
    const { clock, random, nodes, view$, telemetry } = options;
    const { heartbeatMs: everyMs, detectionMs: silenceMs } = options.timing;
    this.#options = options;
    this.#nodes = new Keepalive({ clock, everyMs, silenceMs });
    this.#clients = new Keepalive({ clock, everyMs, silenceMs, patientMs: clientSilenceMs });
    this.#traces = telemetry && new WatchTraces(telemetry, clock);
    const dialer = this.#nodes.dialer(nodes, pings.watch);
    this.#watches = new ResumingWatches({
      clock,
      random,
      useToken: (token) => options.logins.useToken(token),
      dial: (handler) => {
        const node = this.#nextNode();
        this.#node = node?.id;
        return node && dialer.dial(node.address, this.#traced(handler));
      },
      lost: () => {
        this.#lost = this.#node;
      },
    });
    const accept = acceptWatches(this, clock, () => this.#view?.clusterId);
    this.accept = this.#clients.acceptor(accept, pings.watch);
    this.#views = view$.subscribe((view) => this.#seen(view));
    const ready$ = options.nearReady$?.pipe(distinctUntilChanged(), filter(Boolean));
    this.#views.add(ready$?.subscribe(() => this.#nearIsReady()));
  }

  /** For /metrics; nobody outside the room changes it. */
  get watches(): Readonly<Pick<ResumingWatches, 'count' | 'behind' | 'events'>> {
    return this.#watches;
  }

  list(): Iterable<ListedWatch> {
    return this.#watches.list();
  }

  open(start: WatchStart, reader: WatchReader): OpenWatch {
    const { count } = this.#watches;
    if (count >= watchesMax) {
      const message = `a proxy has at most ${watchesMax} watches: use another proxy`;
      const error = overloaded(message, count, watchesMax);
      queueMicrotask(() => reader.refuse(error));
      const nothing = (): void => undefined;
      return { resume: nothing, askProgress: nothing, close: nothing };
    }
    return this.#options.logins.watch(this.#watches, start, reader);
  }

  /** Ends all watches. */
  close(): void {
    this.#views.unsubscribe();
    this.#watches.close(new KeychainError('SHUTTING_DOWN', 'this proxy is shutting down'));
    this.#nodes.close();
    this.#clients.close();
    this.#traces?.close();
  }

  #traced(handler: ChannelHandler<WatchResponse>): ChannelHandler<WatchResponse> {
    const traces = this.#traces;
    if (traces === undefined) return handler;
    return {
      message: (response) => traces.pass(response, handler),
      closed: (reason) => handler.closed(reason),
    };
  }

  #seen(view: View): void {
    this.#view = view;
    if (this.#nodesOf(view).some(({ id }) => id === this.#node)) return;
    this.#watches.move('the node left the chain');
  }

  /** A spare is there to take load from the members, so the watches return to it. */
  #nearIsReady(): void {
    const { near } = this.#options;
    const own = this.#view && this.#nodesOf(this.#view).find(({ id }) => id === near);
    if (own?.spare !== true || this.#node === near) return;
    this.#lost = undefined;
    this.#watches.move('the spare in this server is current');
  }

  /** A replica that is no spare is left out: it catches up, or its disk is slow, and watches wait for the disk. */
  #nodesOf(view: View): readonly Member[] {
    const spares = replicasFor(view, this.#options.near ?? '').filter(({ spare }) => spare);
    return [...servingOf(view), ...spares];
  }

  /** The node in this process if it takes watches, else any; the lost one only if there is no other. */
  #nextNode(): Member | undefined {
    const { near, random } = this.#options;
    const nodes = this.#view === undefined ? [] : this.#nodesOf(this.#view);
    const others = nodes.filter(({ id }) => id !== this.#lost);
    const all = others.length > 0 ? others : nodes;
    return all.find(({ id }) => id === near) ?? all[Math.floor(random.float() * all.length)];
  }
}
