import { type Acceptor, type Channel, channelQueueMax } from '../../../src/rpc/streams/channel.js';
import type { SeededRandom } from '../base/seeded-random.js';
import type { Schedule } from './schedule.js';

/** Chance at each message that its reader pauses, and the longest pause in milliseconds. */
const pauseChance = 0.03;
const pauseMsMax = 400;

/** Now and then the other end of a stream of watches reads nothing for a while: the messages for it fill the queue. */
export function slowReaders<Out extends object, In>(
  accept: Acceptor<Out, In>,
  schedule: Schedule,
  random: SeededRandom,
  slowed?: () => void,
): Acceptor<Out, In> {
  return (channel) => {
    let pause: Promise<void> | undefined;
    const slow: Channel<Out> = {
      // Only proxies ask nodes for watches.
      isOfProxy: true,
      token: channel.token,
      send: (message) => {
        // Signs of life never fill a queue.
        const isBeat = 'ids' in message && Array.isArray(message.ids) && message.ids.length === 0;
        if (!isBeat && pause === undefined && random.chance(pauseChance)) {
          slowed?.();
          pause = new Promise((resolve) => {
            schedule.after(random.between(0, pauseMsMax), () => {
              pause = undefined;
              resolve();
            });
          });
        }
        return channel.send(message);
      },
      drained: () => (pause ?? Promise.resolve()).then(() => channel.drained()),
      close: (reason, error) => channel.close(reason, error),
      get queued() {
        return channel.queued + (pause === undefined ? 0 : channelQueueMax);
      },
      get isClosed() {
        return channel.isClosed;
      },
    };
    return accept(slow);
  };
}
