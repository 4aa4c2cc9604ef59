import t from 'tap';
import { Explorer, seededFiles } from './support/explorer.js';

const quiet = (): void => undefined;

t.test('the explorer goes on after a failure, and keeps the command with its seed', async (t) => {
  const explorer = new Explorer(quiet, 60_000);
  let drawn = 0;
  await explorer.loop(
    [(seed) => `test ${seed} = 3`],
    () => ++drawn,
    () => explorer.runs < 3,
  );
  t.same(explorer.replays, ['test 2 = 3', 'test 4 = 3']);
});

t.test('each kind runs once before any runs twice', async (t) => {
  const explorer = new Explorer(quiet, 60_000);
  const kinds = [1, 2, 3].map((code) => () => `exit ${code}`);
  await explorer.loop(
    kinds,
    () => 1,
    () => explorer.runs < 3,
  );
  t.same(explorer.replays, ['exit 1', 'exit 2', 'exit 3']);
});

t.test('a command may name narrower commands for its failures', async (t) => {
  const explorer = new Explorer(quiet, 60_000);
  await explorer.run('echo "failed; replay: npm run a"; echo "replay: npm run b"; exit 1');
  t.same(explorer.replays, ['npm run a', 'npm run b']);
});

t.test('a command that hangs is killed, and has failed', async (t) => {
  const explorer = new Explorer(quiet, 1);
  await explorer.run('tail -f /dev/null | cat');
  t.same(explorer.replays, ['tail -f /dev/null | cat']);
});

t.test('the explorer finds the tests that take the seed, also through another file', async (t) => {
  const files = seededFiles();
  for (const file of [
    'base/crc32',
    'raft/random',
    'log/engine/engine',
    'ci/sim/scenarios',
    'long/sim/layouts',
  ])
    t.ok(files.includes(file), file);
  for (const file of ['tidy', 'ci/short-rounds', 'long/ranges'])
    t.notOk(files.includes(file), file);
});
