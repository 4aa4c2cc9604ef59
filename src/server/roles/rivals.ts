import { distinctUntilChanged, exhaustMap, map, type Observable, skip, startWith } from 'rxjs';
import { plain } from '../../base/terminal-text.js';
import { MemberState, type Stranger, type View } from '../../gen/keychaindb/v1/coordinator.js';
import { type MeetRequest, RaftService } from '../../gen/keychaindb/v1/raft.js';
import { everyoneIn } from '../../model/view.js';
import { type Host, ticks } from '../host.js';
import type { LifeEvent } from '../life-events.js';

/*
 * R39: a rival is a server of the list that runs under its listed id and address, but in another cluster. Clients that know both
 * addresses then see two databases. Nothing else would show that, because a cluster dials only its own members.
 */

const pollMs = 2_000;
/** A rival is reported for so long after its last sign. */
const reportedMs = 3 * pollMs;
const rivalsMax = 16;
/** Characters that are kept of each name that a peer sends. */
const nameMax = 140;

export interface ListedSelf {
  readonly id: string;
  readonly address: string;
  /** host:port by id, from the flags. */
  readonly servers: ReadonlyMap<string, string>;
  view(): View | undefined;
}

export class Rivals {
  readonly #own: ListedSelf;
  readonly #host: Host;
  readonly #met = new Map<string, { readonly rival: Stranger; readonly at: number }>();
  /** host:port by id. */
  readonly #hinted = new Map<string, string>();

  constructor(own: ListedSelf, host: Host) {
    this.#own = own;
    this.#host = host;
  }

  /** Polls while it is subscribed. */
  get changes$(): Observable<LifeEvent> {
    return ticks(this.#host.clock, pollMs).pipe(
      exhaustMap(() => this.#poll()),
      startWith([]),
      distinctUntilChanged((a, b) => JSON.stringify(a) === JSON.stringify(b)),
      skip(1),
      map((rivals) => ({ type: 'RivalsChanged', rivals })),
    );
  }

  /**
   * The list of this server may lack the caller, and both sides must report the split. But a caller that this cluster has never known
   * has only an outdated address, and must not make it unhealthy (R34).
   */
  called({ caller }: MeetRequest): void {
    if (caller?.expectedId !== this.#own.id) return;
    const view = this.#own.view();
    const isKnown =
      view !== undefined &&
      everyoneIn(view).some(({ id, address }) => id === caller.id && address === caller.address);
    // Anybody may call, so the next poll asks the server itself.
    if (isKnown && caller.clusterId !== this.#host.handshake.cluster.hex)
      this.#hinted.set(caller.id, caller.address);
  }

  async #poll(): Promise<readonly Stranger[]> {
    const { servers, view: viewOf } = this.#own;
    const view = viewOf();
    const present = view && everyoneIn(view).filter(({ state }) => state !== MemberState.OFFLINE);
    const absent = [...servers].filter(
      ([id, address]) => id !== this.#own.id && present?.every((m) => m.address !== address),
    );
    const asked = [...absent, ...this.#hinted];
    this.#hinted.clear();
    await Promise.allSettled(asked.map(([id, address]) => this.#ask(id, address)));
    const since = this.#host.clock.monotonic() - reportedMs;
    for (const [address, { at }] of this.#met)
      if (at < since || view?.members.some((m) => m.address === address)) this.#met.delete(address);
    return [...this.#met.values()].map(({ rival }) => rival);
  }

  async #ask(expectedId: string, at: string): Promise<void> {
    const { network, handshake } = this.#host;
    const { id, address } = this.#own;
    const caller = { id, address, clusterId: handshake.cluster.hex, expectedId };
    const answer = await network.call(at, RaftService.meet, { caller }, { timeoutMs: pollMs / 2 });
    if (answer.id === expectedId) this.#note(expectedId, at, answer.clusterId);
  }

  #note(id: string, at: string, clusterId: string): void {
    const { handshake, clock } = this.#host;
    const named = (text: string): string => plain(text).slice(0, nameMax).toWellFormed();
    const rival = { process: named(id), address: named(at), cluster: named(clusterId) };
    if (clusterId === '' || ['', clusterId].includes(handshake.cluster.hex))
      this.#met.delete(rival.address);
    else if (this.#met.has(rival.address) || this.#met.size < rivalsMax)
      this.#met.set(rival.address, { rival, at: clock.monotonic() });
  }
}
