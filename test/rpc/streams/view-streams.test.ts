import t from 'tap';
import { timingDefault } from '../../../src/base/timing.js';
import type { View, WatchViewsRequest } from '../../../src/gen/keychaindb/v1/coordinator.js';
import type { Acceptor } from '../../../src/rpc/streams/channel.js';
import { repeatingViews, watchedViews } from '../../../src/rpc/streams/view-streams.js';
import { FakeChannel, FakeDialer } from '../../support/fake-channel.js';
import { ManualClock, settled } from '../../support/manual-clock.js';
import { viewOf } from '../../support/views.js';

const silenceMs = timingDefault.detectionMs;

/** A proxy's stream to a coordinator; the test carries the messages. */
class WatchedCoordinator {
  readonly clock = new ManualClock();
  readonly heard: number[] = [];
  readonly #dialer = new FakeDialer<WatchViewsRequest, View>();
  readonly #accepted: FakeChannel<View, WatchViewsRequest>;
  #carried = 0;
  view = viewOf(1, ['a']);

  /** @param isOld the coordinator repeats nothing */
  constructor(isOld = false) {
    const accept: Acceptor<View, WatchViewsRequest> = (channel) => {
      channel.send(this.view);
      return { message: () => undefined, closed: () => undefined };
    };
    const repeating = repeatingViews(accept, {
      clock: this.clock,
      silenceMs,
      newest: () => this.view,
    });
    watchedViews(this.#dialer, this.clock, timingDefault).dial('c1:1', {
      message: ({ epoch }) => this.heard.push(epoch),
      closed: () => undefined,
    });
    this.#accepted = new FakeChannel('proxy', {
      message: (request) => handler.message(request),
      closed: (reason) => handler.closed(reason),
    });
    const handler = (isOld ? accept : repeating)(this.#accepted);
  }

  get isClosed(): boolean {
    return this.#dialer.to('c1:1').isClosed;
  }

  /** Time passes on a connection that works. */
  async pass(milliseconds: number): Promise<void> {
    for (let passed = 0; passed < milliseconds; passed += 50) {
      const { handler } = this.#dialer.to('c1:1');
      for (const view of this.#accepted.sent.slice(this.#carried)) handler.message(view);
      this.#carried = this.#accepted.sent.length;
      await this.clock.pass(50);
    }
  }

  async hangUp(): Promise<void> {
    this.#accepted.close('the proxy is gone');
    this.#dialer.to('c1:1').close('the proxy is gone');
    await settled();
  }
}

t.test(
  'a stream of views closes when its connection is open and dead, and not before',
  async (t) => {
    const coordinator = new WatchedCoordinator();
    await coordinator.pass(10 * silenceMs);
    t.notOk(coordinator.isClosed, 'the view does not change, and comes again');
    coordinator.view = viewOf(2, ['a', 'b']);
    await coordinator.pass(silenceMs);
    t.equal(coordinator.heard.at(-1), 2);
    await coordinator.clock.pass(silenceMs);
    t.ok(coordinator.isClosed);
    await coordinator.hangUp();
    await coordinator.clock.pass(silenceMs);
    t.equal(coordinator.clock.timers, 0);
  },
);

t.test('a coordinator of an older version may be silent', async (t) => {
  const coordinator = new WatchedCoordinator(true);
  await coordinator.pass(10 * silenceMs);
  t.same(coordinator.heard, [1]);
  t.notOk(coordinator.isClosed);
});
