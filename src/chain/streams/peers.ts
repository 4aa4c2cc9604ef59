import type { PeerMessage } from '../../gen/keychaindb/v1/chain.js';
import { DialedStreams } from './dialed-streams.js';

/** Messages that may wait for the transport before a further request for a promise is dropped. */
const requestsWaitingMax = 2;
/** The same for a commit notice, which must not crowd out promises. */
const noticesWaitingMax = 8;

/**
 * One outgoing stream per peer address. Messages that can't be sent are dropped: promises are asked for again, queries are
 * repeated, views are shown again, and the links acknowledge each commit.
 */
export class Peers extends DialedStreams<PeerMessage, PeerMessage> {
  say(address: string, message: PeerMessage): void {
    if (this.isClosed) return;
    const channel = this.to(address);
    // Promises are asked for again and again. On a busy machine, more requests would queue up and all come too late.
    const isRequest = message.message?.$case === 'promiseRequest';
    if (isRequest && channel.queued >= requestsWaitingMax) return;
    if (message.message?.$case === 'committed' && channel.queued >= noticesWaitingMax) return;
    channel.send(message);
  }
}
