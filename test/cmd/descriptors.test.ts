import { openSync } from 'node:fs';
import t from 'tap';
import { descriptorsNotice, watchDescriptors } from '../../src/cmd/host/host.js';
import { ManualClock } from '../support/manual-clock.js';

t.test('a process warns before it has no file descriptor left', async (t) => {
  t.equal(descriptorsNotice(799, 1_000), '');
  t.match(descriptorsNotice(800, 1_000), /^800 of 1000 file descriptors are open.*ulimit -n/);
  t.match(descriptorsNotice(undefined, 1_000), /^all of 1000/);
});

t.test('it looks at its own descriptors, and stops when it is told to', async (t) => {
  const clock = new ManualClock();
  const said: string[] = [];
  const stop = watchDescriptors(clock, (text) => said.push(text));
  openSync('/dev/null', 'r');
  await clock.pass(20_000);
  t.same(said, [], 'a test has enough of them');
  stop();
  t.equal(clock.timers, 0);
});
