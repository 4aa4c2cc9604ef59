import type { FollowDown, FollowUp } from '../../../src/gen/keychaindb/v1/chain.js';
import type { Acceptor } from '../../../src/rpc/streams/channel.js';
import { pings } from '../../../src/rpc/streams/pings.js';
import type { Schedule } from './schedule.js';

/**
 * The simulated stores are tiny, and any link would copy them at once. So a copy is made long here: a node gets one block or chunk at a
 * time. Heartbeats and votes are not slowed.
 * @param gapMsOf the milliseconds between two items for a node; 0: it is not slowed
 */
export function slowCopies(
  accept: Acceptor<FollowDown, FollowUp>,
  schedule: Schedule,
  gapMsOf: (id: string) => number,
): Acceptor<FollowDown, FollowUp> {
  return (channel) => {
    const held: FollowDown[] = [];
    let isWaiting = false;
    const release = (): void => {
      isWaiting = false;
      for (let next = held.shift(); next !== undefined; next = held.shift()) {
        if (!channel.send(next)) channel.close('the queue is full');
        const gapMs = next.items.length > 0 ? gapMsOf(next.header?.to?.id ?? '') : 0;
        isWaiting = gapMs > 0 && !channel.isClosed;
        if (isWaiting) return void schedule.after(gapMs, release);
      }
    };
    return accept({
      send: (message) => {
        const isSlowed = isWaiting || gapMsOf(message.header?.to?.id ?? '') > 0;
        if (!isSlowed || pings.follow.down.isEmpty(message)) return channel.send(message);
        const parts = message.items.map((item) => ({ ...message, items: [item] }));
        held.push(...(parts.length === 0 ? [message] : parts));
        if (!isWaiting) release();
        return true;
      },
      drained: () => channel.drained(),
      close: (reason, error) => channel.close(reason, error),
      get queued() {
        return channel.queued;
      },
      get isClosed() {
        return channel.isClosed;
      },
    });
  };
}
