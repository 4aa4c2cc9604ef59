import { isWildcard, socketFileOf } from '../../base/address.js';
import type { Member, View } from '../../gen/keychaindb/v1/coordinator.js';
import type { DescribeResponse } from '../../gen/keychaindb/v1/server.js';
import { isServing, nodesOf } from '../../model/view.js';

/** Asks the server of a member to describe itself. Rejects if it is down, or is a separate node. */
export type Describe = (member: Pick<Member, 'id' | 'address'>) => Promise<DescribeResponse>;

/** The spares that answer reads without serving in the chain: replicas, and those on their way in. */
export function readingSpares(view: View | undefined): readonly Member[] {
  return nodesOf(view).filter((m) => m.spare && !m.drained && !isServing(m));
}

/**
 * The client URLs of all servers. Each incarnation is asked until it has answered once, and the answer is kept when the server dies:
 * a health check must still find a dead server in the member list.
 */
export class ServerDirectory {
  readonly #describe: Describe;
  readonly #known = new Map<string, { incarnation: number; urls: readonly string[] }>();
  /** Questions that are under way, by id. */
  readonly #asking = new Map<string, Promise<void>>();

  constructor(describe: Describe) {
    this.#describe = describe;
  }

  /** Empty if the server has not answered since this process started. */
  urlsOf(id: string): readonly string[] {
    return this.#known.get(id)?.urls ?? [];
  }

  /** The servers of a view with their URLs. */
  async list(
    view: View | undefined,
  ): Promise<readonly { id: string; clientUrls: readonly string[] }[]> {
    await this.refresh(view);
    return nodesOf(view).map(({ id }) => ({ id, clientUrls: this.urlsOf(id) }));
  }

  /** Call this for each view. A server that has never run is not dialed: each change of the view would cost as many dials as there are. */
  follow(view: View): void {
    void this.refresh(view, ({ incarnation }) => incarnation > 0);
  }

  /** Asks the servers that are new in the view. Resolves when each has answered or failed to. */
  async refresh(
    view: View | undefined,
    isAsked: (member: Member) => boolean = () => true,
  ): Promise<void> {
    const members = nodesOf(view);
    for (const id of this.#known.keys()) {
      if (!members.some((member) => member.id === id)) this.#known.delete(id);
    }
    const unknown = members.filter(
      (m) => isAsked(m) && this.#known.get(m.id)?.incarnation !== m.incarnation,
    );
    await Promise.all(unknown.map((member) => this.#asking.get(member.id) ?? this.#ask(member)));
  }

  #ask(member: Member): Promise<void> {
    const { id, incarnation } = member;
    const asking = this.#describe(member).then(
      ({ clientUrls: urls }) => {
        this.#asking.delete(id);
        if (urls.length > 0) this.#known.set(id, { incarnation, urls });
      },
      // The next refresh asks again.
      () => void this.#asking.delete(id),
    );
    this.#asking.set(id, asking);
    return asking;
  }
}

export interface ClientAddress {
  /** host:port at which the server listens for clients. */
  readonly listen: string;
  /** host:port at which the other servers reach it. */
  readonly peer: string;
  readonly hasTls: boolean;
}

/** The client URL of a server. If it listens on all addresses, the host is the one that its peers dial. */
export function defaultClientUrl({ listen, peer, hasTls }: ClientAddress): string {
  if (socketFileOf(listen) !== undefined) return listen;
  const port = listen.slice(listen.lastIndexOf(':'));
  const address = isWildcard(listen) ? peer.slice(0, peer.lastIndexOf(':')) + port : listen;
  return `${hasTls ? 'https' : 'http'}://${address}`;
}
