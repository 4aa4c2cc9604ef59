import t from 'tap';
import { Pace } from '../../src/base/pace.js';
import { catchUpBytes, Forwarder } from '../../src/chain/streams/forwarder.js';
import type { FollowDown } from '../../src/gen/keychaindb/v1/chain.js';
import { type LogCursor, origin } from '../../src/log/event-log.js';
import { FakeChannel } from '../support/fake-channel.js';

/** Entries of a block; the forwarder may rest after each block. */
const blockEntries = 100;
/** Milliseconds to read one block. */
const readMs = 10;
/** An end that is far ahead of the follower. */
const end = 1_000 * blockEntries;

const message: FollowDown = {
  header: undefined,
  dial: 1,
  common: undefined,
  syncedThrough: undefined,
  watermark: undefined,
  items: [],
  snapshot: undefined,
};

/** A log with blocks that are read one after the other, while `written` entries are added for each. */
function feeding(options: { written: number; isPaced: boolean; last?: number; acks?: false }) {
  let now = 0;
  let rest: { readonly until: number; readonly then: () => void } | undefined;
  const clock = {
    monotonic: () => now,
    wall: () => now,
    after: (milliseconds: number, then: () => void) => {
      rest = { until: now + milliseconds, then };
      return () => undefined;
    },
    soon: (then: () => void) => queueMicrotask(then),
  };
  const last = { generation: 1, index: options.last ?? end };
  let read = 0;
  let previous = origin;
  let isLoaded = false;
  const cursor: LogCursor = {
    get index() {
      return previous.index;
    },
    next: () => {
      isLoaded = !isLoaded;
      if (isLoaded) return Promise.resolve();
      now += readMs;
      last.index += options.written;
      const end = { generation: 1, index: previous.index + blockEntries };
      const block = { chainId: 1, previous, end, bytes: new Uint8Array(catchUpBytes), entries: [] };
      previous = end;
      read += 1;
      return block;
    },
    close: () => undefined,
  };
  const channel = new FakeChannel<FollowDown, never>('b', {
    message: () => undefined,
    closed: () => undefined,
  });
  const forwarder = new Forwarder({
    channel,
    header: () => message,
    reach: () => last.index,
    sent: () => undefined,
    failed: (error) => t.error(error),
  });
  const pace = options.isPaced ? new Pace(clock, 0.2) : undefined;
  forwarder.follow({ last, cursor: () => cursor }, origin, pace);
  return {
    /** Number of blocks that are read in this many milliseconds. */
    async during(milliseconds: number): Promise<number> {
      for (let idle = 0; now < milliseconds && idle < 100; idle += 1) {
        const before = now;
        await Promise.resolve();
        // Everything that was sent is on the follower's disk.
        if (options.acks !== false) forwarder.acked(read * blockEntries);
        if (rest !== undefined) {
          const { until, then } = rest;
          rest = undefined;
          now = until;
          then();
        }
        if (now > before) idle = 0;
      }
      forwarder.stop();
      return read;
    },
  };
}

t.test('a member that catches up is fed for a fifth of the time while writes come', async (t) => {
  const blocks = await feeding({ written: 20, isPaced: true }).during(2_000);
  t.ok(blocks >= 38 && blocks <= 42, `${blocks} blocks of 10 ms in 2 s`);
});

t.test('a few writes cause only short rests', async (t) => {
  t.equal(await feeding({ written: 5, isPaced: true }).during(2_000), 100);
});

t.test('single writes do not make the feed wait for each block', async (t) => {
  t.equal(await feeding({ written: 1, isPaced: true, acks: false }).during(2_000), 16);
});

t.test('where nobody writes it is fed without a rest', async (t) => {
  const blocks = await feeding({ written: 0, isPaced: true }).during(1_000);
  t.equal(blocks, 100);
});

t.test('where more is written than fed there are no rests: it would never be there', async (t) => {
  const blocks = await feeding({ written: blockEntries, isPaced: true }).during(1_000);
  t.ok(blocks >= 95, `${blocks} blocks of 10 ms in 1 s`);
});

t.test(
  'close to the end, and for a member that the chain waits for, there is no rest',
  async (t) => {
    const close = feeding({ written: 1, isPaced: true, last: 10 * blockEntries });
    t.equal(await close.during(100), 10);
    const awaited = feeding({ written: 1, isPaced: false });
    t.equal(await awaited.during(1_000), 100);
  },
);
