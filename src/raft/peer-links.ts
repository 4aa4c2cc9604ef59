import type { Cancel, Clock } from '../base/clock.js';
import type { RaftMessage } from '../gen/keychaindb/v1/raft.js';
import type { Channel, Dialer } from '../rpc/streams/channel.js';
import type { Prober } from '../rpc/streams/probe.js';
import { probeAgainMs, probeMs, redialMs, strangersMax } from './limits.js';

interface Link {
  /** Possible addresses of the peer, tried in turn until one answers. */
  addresses: readonly string[];
  tries: number;
  channel: Channel<RaftMessage> | undefined;
  cancel: Cancel;
}

/**
 * One channel to each member that is followed, dialed again when it is lost. Processes outside the group (a leader that this member
 * doesn't know yet, a removed member) are reached at the address in their messages. Messages that can't be sent are dropped.
 */
export class PeerLinks {
  readonly #links = new Map<string, Link>();
  /** By id: the addresses that senders gave in their messages. Of senders outside the group only the newest are kept. */
  readonly #told = new Map<string, string>();
  readonly #dialer: Dialer<RaftMessage, RaftMessage>;
  readonly #clock: Clock;
  #members: ReadonlyMap<string, readonly string[]> = new Map();
  readonly #onLost: (id: string, address: string) => void;
  #closed = false;

  /** @param onLost called when the link to a process is lost, or can't be opened at this address */
  constructor(
    dialer: Dialer<RaftMessage, RaftMessage>,
    clock: Clock,
    onLost: (id: string, address: string) => void = () => undefined,
  ) {
    this.#dialer = dialer;
    this.#clock = clock;
    this.#onLost = onLost;
  }

  /** Is there no link to this process, not even one that is being opened? */
  isLost(id: string): boolean {
    return this.#links.get(id)?.channel === undefined;
  }

  /** Ids of the processes that gave their address in a message. */
  get told(): readonly string[] {
    return [...this.#told.keys()];
  }

  /** Sets the other members of the group, by id, with the possible addresses of each. */
  follow(members: ReadonlyMap<string, readonly string[]>): void {
    if (this.#closed) return;
    for (const [id, [address = '']] of this.#members) {
      // This member may have to be told that it was removed.
      if (!members.has(id) && !this.#told.has(id)) this.#told.set(id, address);
    }
    this.#members = members;
    for (const id of [...this.#links.keys()]) if (!members.has(id)) this.#drop(id);
    for (const id of members.keys()) this.#reach(id);
  }

  /** Remembers the address that the sender gave in a message. */
  heard(id: string, address: string): void {
    if (this.#closed || address === '') return;
    const isKnown = this.#told.get(id) === address;
    if (isKnown && this.#members.has(id)) return;
    // The newest sender moves to the end: senders that have been silent for longest are dropped first.
    this.#told.delete(id);
    this.#told.set(id, address);
    if (isKnown) return;
    const strangers = [...this.#told.keys()].filter((other) => !this.#members.has(other));
    for (const old of strangers.slice(0, Math.max(0, strangers.length - strangersMax))) {
      this.#told.delete(old);
      this.#drop(old);
    }
    if (this.#members.has(id)) this.#reach(id);
    else this.#drop(id);
  }

  send(message: RaftMessage): void {
    const { to } = message;
    // A process outside the group is dialed only when there is a message for it.
    if (!this.#links.has(to) && this.#told.has(to)) this.#reach(to);
    this.#links.get(to)?.channel?.send(message);
  }

  close(): void {
    this.#closed = true;
    for (const id of [...this.#links.keys()]) this.#drop(id);
  }

  #reach(id: string): void {
    const told = this.#told.get(id);
    const addresses = [...(told === undefined ? [] : [told]), ...(this.#members.get(id) ?? [])];
    const link = this.#links.get(id);
    const unique = [...new Set(addresses)];
    if (link !== undefined && link.addresses.join() === unique.join()) return;
    this.#drop(id);
    const fresh = { addresses: unique, tries: 0, channel: undefined, cancel: () => undefined };
    this.#links.set(id, fresh);
    this.#dial(id, fresh);
  }

  #drop(id: string): void {
    const link = this.#links.get(id);
    if (link === undefined) return;
    this.#links.delete(id);
    link.cancel();
    link.channel?.close('not needed any more');
  }

  #dial(id: string, link: Link): void {
    const address = link.addresses[link.tries % link.addresses.length] ?? '';
    link.tries += 1;
    link.channel = this.#dialer.dial(address, {
      message: () => undefined,
      closed: () => {
        link.channel = undefined;
        if (this.#closed || this.#links.get(id) !== link) return;
        if (this.#members.has(id)) {
          link.cancel = this.#clock.after(redialMs, () => this.#dial(id, link));
          this.#onLost(id, address);
        } else this.#links.delete(id);
      },
    });
  }
}

interface ProbeOptions {
  readonly clock: Pick<Clock, 'after'>;
  readonly prober: Prober;
  /** Is the member still the leader, with a link that is still lost? */
  isWanted(): boolean;
  /** No process listens at the leader's address. */
  refused(): void;
}

/**
 * Asks the kernel at the leader's address as soon as the link to the leader is lost: the kernel of a dead process refuses
 * connections, long before the silence of the leader would tell (decision 23).
 */
export function probeLeader(address: string, options: ProbeOptions): void {
  if (!options.isWanted()) return;
  void options.prober.probe(address, probeMs).then((answer) => {
    if (answer === 'refused') options.refused();
    // A kernel that ends a process may close its streams a moment before its port.
    else options.clock.after(probeAgainMs, () => probeLeader(address, options));
  });
}
