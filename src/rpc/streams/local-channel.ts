import { type Clock, systemClock } from '../../base/clock.js';
import type { Acceptor, Channel, ChannelHandler } from './channel.js';
import { type MessageStream, StreamChannel } from './stream-channel.js';

class LocalEnd<Out, In> extends StreamChannel<Out, In> {
  readonly isWithinProcess = true;
}

/**
 * A channel between two roles of one process. Each message is handed over in a turn of its own, so that sockets are read in
 * between. The receiver gets the message itself, not a copy: neither side may change a message that was sent.
 */
export function openLocalChannel<Up, Down>(
  accept: Acceptor<Down, Up>,
  handler: ChannelHandler<Down>,
  turns: Pick<Clock, 'soon'> = systemClock,
): Channel<Up> {
  const client = new LocalEnd<Up, Down>();
  const server = new LocalEnd<Down, Up>();
  const streamTo = <Back, Message>(peer: LocalEnd<Back, Message>): MessageStream<Message> => ({
    hasRoom: (underway) => underway === 0,
    write: (message, taken) =>
      turns.soon(() => {
        peer.arrived(message);
        taken();
      }),
    end: (_reason, error) =>
      turns.soon(() => peer.ended(error?.message ?? 'closed by the other end')),
  });
  turns.soon(() => {
    if (client.isClosed) return;
    try {
      server.attach(streamTo(client), accept(server));
    } catch (error) {
      client.ended(error instanceof Error ? error.message : String(error));
    }
  });
  client.attach(streamTo(server), handler);
  return client;
}
