import t from 'tap';
import { LoginThrottle } from '../../../src/proxy/login/throttle.js';
import { ManualClock, settled } from '../../support/manual-clock.js';
import { refusal } from '../../support/refusal.js';

function start() {
  const clock = new ManualClock();
  const throttle = new LoginThrottle(clock);
  /** Resolves with the time of the try. */
  const login = (user: string, source: string, isRight: boolean, until = 60_000): Promise<number> =>
    throttle.run({ user, source, until }, async (tried) => {
      tried(isRight);
      return clock.monotonic();
    });
  return { clock, throttle, login };
}

function many<Item>(length: number, make: (n: number) => Promise<Item>): Promise<Item[]> {
  return Promise.all(Array.from({ length }, (_, n) => make(n)));
}

t.test('the pause after a wrong password doubles, and hits only its source', async (t) => {
  const { clock, login } = start();
  const guesses = many(6, () => login('root', 'bad', false));
  await clock.pass(2_000);
  const others = Promise.all([login('root', 'good', true), login('ann', 'bad', true)]);
  await clock.pass(10_000);
  t.same(await guesses, [0, 250, 750, 1_750, 3_750, 5_750]);
  t.same(await others, [2_000, 2_000]);
});

t.test('guesses from many sources are slow, and do not delay a known source', async (t) => {
  const { clock, login } = start();
  await login('root', 'good', true);
  const guesses = many(6, (n) => login('root', `bad-${n}`, false));
  await clock.pass(2_000);
  const known = login('root', 'good', true);
  await clock.pass(10_000);
  t.same(await guesses, [0, 250, 750, 1_750, 3_750, 5_750]);
  t.equal(await known, 2_000);
});

t.test('guesses at many users from one source are slow', async (t) => {
  const { clock, login } = start();
  const guesses = many(12, (n) => login(`user-${n}`, 'bad', false));
  await clock.pass(30_000);
  t.ok(Math.max(...(await guesses)) > 6_000);
});

t.test('right passwords wait and are not refused, also after wrong ones', async (t) => {
  const { clock, login } = start();
  const guesses = many(4, () => login('app', 'nat', false));
  await clock.pass(2_000);
  const logins = many(600, (n) => login('app', n % 2 === 0 ? 'nat' : `pod-${n}`, true));
  await clock.pass(2_000);
  await guesses;
  const waited = (await logins).filter((at) => at >= 3_750);
  t.ok(waited.length >= 300, 'those from the address of the guesses wait for its pause');
});

t.test('a try waits until its deadline, and the tries of a source are bounded', async (t) => {
  const { clock, login } = start();
  await login('root', 'bad', false);
  const late = many(4_096, () => login('root', 'bad', false, 100).catch(({ reason }) => reason));
  await t.rejects(login('root', 'bad', false), refusal('OVERLOADED'));
  await clock.pass(1_000);
  t.same(new Set(await late), new Set(['DEADLINE']));
  t.equal(await login('root', 'bad', true), 1_000);
});

t.test('known clients and others take turns at the threads', async (t) => {
  const { throttle, login } = start();
  for (const user of 'abc') await login(user, user, true);
  const order: string[] = [];
  const running: (() => void)[] = [];
  for (const user of 'vwxyzabc') {
    void throttle.run({ user, source: user, until: 1 }, () => {
      order.push(user);
      return new Promise<void>((end) => running.push(end));
    });
    await settled();
  }
  for (const end of running) {
    end();
    await settled();
  }
  t.equal(order.join(''), 'vwaxbycz');
});
