import type { View } from '../gen/keychaindb/v1/coordinator.js';
import { KVService, type SessionRequest, type SessionResponse } from '../gen/keychaindb/v1/kv.js';
import { type RelayRequest, ServerService } from '../gen/keychaindb/v1/server.js';
import { statedBy } from '../model/operations/author.js';
import { whyNotCertified } from '../model/operations/login.js';
import { isRead } from '../model/operations/lookup.js';
import { hostOf } from '../rpc/call.js';
import { type Method, stream } from '../rpc/method.js';
import type { Network } from '../rpc/network.js';
import type { Acceptor, Channel, Dialer } from '../rpc/streams/channel.js';
import { NodeLink, type NodeLinkOptions } from './node-link.js';

/*
 * N5: a way round a cut. A proxy that can't reach a member sends its stream through another server. That server only copies messages, and
 * dials the member directly, so no request goes round in a circle. Request ids make a change of the way as safe as a reconnect (R12).
 */

type SessionDialer = Dialer<SessionRequest, SessionResponse>;

/** Direct streams in a row that are lost before a relay is tried. A member that has died is usually evicted by then. */
const lostStreamsMin = 2;
/** Messages that may wait at the relay in each direction. The proxy sends little while its earlier messages are unanswered. */
const queuedMax = 64;

/** The link to one node: direct if possible, and relayed otherwise. The direct way is tried all the time. */
export class RoutedLink implements Pick<NodeLink, 'send' | 'cancel' | 'close'> {
  readonly #options: NodeLinkOptions;
  readonly #relays: () => SessionDialer | undefined;
  readonly #direct: NodeLink;
  #relayed: NodeLink | undefined;
  /** The way that operations take; undefined: the node counts as lost. */
  #used: NodeLink | undefined;
  #lostStreams = 0;

  /** @param relays undefined while no other server could relay */
  constructor(options: NodeLinkOptions, relays: () => SessionDialer | undefined) {
    this.#options = options;
    this.#relays = relays;
    this.#direct = new NodeLink({
      ...options,
      // A stream that is still connecting must not replace a relay that works.
      connected: () => this.#use(this.#used ?? this.#direct),
      message: (response) => {
        this.#lostStreams = 0;
        this.#relayed?.close('the direct way works');
        this.#relayed = undefined;
        this.#use(this.#direct);
        options.message(response);
      },
      lost: (unsent) => {
        this.#lostStreams += 1;
        if (this.#lostStreams >= lostStreamsMin) this.#relayed ??= this.#openRelayed();
        this.#lost(this.#direct, unsent);
      },
    });
  }

  readonly send: NodeLink['send'] = (operation, bytes) => this.#used?.send(operation, bytes);

  cancel(id: number): boolean {
    return this.#used?.cancel(id) ?? false;
  }

  close(reason: string): void {
    this.#direct.close(reason);
    this.#relayed?.close(reason);
  }

  #openRelayed(): NodeLink | undefined {
    const dialer = this.#relays();
    if (dialer === undefined) return undefined;
    const link: NodeLink = new NodeLink({
      ...this.#options,
      dialer,
      connected: () => undefined,
      message: (response) => {
        this.#use(link);
        this.#options.message(response);
      },
      lost: (unsent) => this.#lost(link, unsent),
    });
    return link;
  }

  #use(link: NodeLink): void {
    if (this.#used === link) return;
    // Whatever the former way has taken may still arrive.
    if (this.#used !== undefined) this.#lost(this.#used, new Set());
    this.#used = link;
    this.#options.connected();
  }

  #lost(link: NodeLink, unsent: ReadonlySet<number>): void {
    if (link !== (this.#used ?? this.#direct)) return;
    this.#used = undefined;
    this.#options.lost(unsent);
  }
}

/** Each dial goes through the next server. @param servers their addresses */
export function throughRelays(
  dialer: Dialer<RelayRequest, SessionResponse>,
  member: string,
  servers: () => readonly string[],
): SessionDialer {
  let dials = 0;
  return {
    dial(address, handler) {
      const all = servers();
      dials += 1;
      const channel = dialer.dial(all[dials % all.length] ?? address, handler);
      return {
        send: (request) => channel.send({ member, request }),
        drained: () => channel.drained(),
        close: (reason) => channel.close(reason),
        get queued() {
          return channel.queued;
        },
        get isClosed() {
          return channel.isClosed;
        },
      };
    },
  };
}

export function relayMethod(network: Network, view: () => View | undefined): Method {
  const nodes = network.dialer(KVService.session);
  return stream(ServerService.relay, ({ connection }, channel) =>
    acceptRelay(nodes, view, hostOf(connection.peer))(channel),
  );
}

/** The relay's side. It dials only members of its own view. @param peer the address of the caller */
export function acceptRelay(
  nodes: SessionDialer,
  view: () => View | undefined,
  peer: string,
): Acceptor<SessionResponse, RelayRequest> {
  return (channel) => {
    let onward: Channel<SessionRequest> | undefined;
    const pass = <Message>(message: Message, to: Channel<Message>): void => {
      if (to.queued >= queuedMax || !to.send(message)) channel.close('the relay is overloaded');
    };
    const dial = (member: string): typeof onward => {
      const address = view()?.members.find(({ id }) => id === member)?.address;
      if (address === undefined) return undefined;
      return nodes.dial(address, {
        message: (response) => pass(response, channel),
        closed: (reason) => channel.close(reason),
      });
    };
    return {
      message: ({ member, request }) => {
        // The member sees the certificate of this server, and would believe whatever a proxy may say.
        const isOfProxy = channel.isOfProxy === true;
        const isAllowed = isOfProxy || !request?.operations.some(whyNotCertified);
        onward ??= dial(member);
        if (onward !== undefined && request !== undefined && isAllowed)
          pass(isOfProxy ? request : markedWith(peer, request), onward);
        else channel.close('this server does not relay that');
      },
      closed: (reason) => onward?.close(reason),
    };
  };
}

/** A2: the member can't see who has stated these senders. */
function markedWith(peer: string, request: SessionRequest): SessionRequest {
  const operations = request.operations.map((each) =>
    isRead(each.operation) ? each : { ...each, sender: statedBy(peer, each.sender) },
  );
  return { ...request, operations };
}
