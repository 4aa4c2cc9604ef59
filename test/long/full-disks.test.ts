import t from 'tap';
import { runCommand, shortRounds } from '../support/short-rounds.js';

const { skip } = shortRounds['fill-disks'];

t.test('servers outlive full disks, and lose no write', { skip, timeout: 300_000 }, async (t) => {
  const { code, output } = await runCommand('fill-disks', '--rounds=3');
  t.equal(code, 0, 'the run passes', { output });
  const stored = Array.from(output.matchAll(/refused after (\d+) MiB/g), ([, size]) =>
    Number(size),
  );
  t.equal(stored.length, 3);
  t.ok(Math.min(...stored) >= 20, `each round stores a fair part of the disk: ${stored} MiB`);
  t.match(output, /while the disks were emptied has returned/);
  t.equal(output.match(/reads and deletions went on/g)?.length, 2);
});
