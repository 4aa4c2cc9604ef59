import { spawnSync } from 'node:child_process';
import t from 'tap';
import { recordLevelKnown } from '../../src/base/record-level.js';
import { formerRelease } from '../../tools/lab/processes/former-release.js';
import { startLoad } from '../support/all-right.js';
import { startLab } from '../support/labs.js';

/* A cluster of the former release gets this program, one process after the other, while clients read and write. */

const former = formerRelease('0.1.0');
const lab = await startLab(t, { from: former, proxies: 2 });
const nodes = lab.of('node').map(({ id }) => id);

t.test('an upgrade step by step loses no write and fails no request', async (t) => {
  const endLoad = await startLoad(lab, { readsPerSecond: 100, writesPerSecond: 40, keys: 40 });
  for (const { id } of [...lab.of('coordinator'), ...lab.of('node'), ...lab.of('proxy')]) {
    const before = (await lab.serving(nodes)).members.find((m) => m.id === id)?.incarnation ?? 0;
    await lab.kill(id, 'SIGTERM');
    lab.start(id);
    // A node that has just ended stays a member for a moment.
    await lab.until(`${id} is back`, ({ members }) => {
      const isBack = members.every((m) => m.id !== id || m.incarnation > before);
      return isBack && members.length === nodes.length && members.every((m) => m.state === 1);
    });
  }
  await endLoad(t);
});

t.test('records of the new release are written once every process reads them', async (t) => {
  await lab.until('the level rises', ({ records }) => records === recordLevelKnown);
  for (const id of ['node-3', 'coordinator-3']) {
    await lab.kill(id);
    const { argv } = lab.named(id);
    const { status, stderr } = spawnSync(
      process.execPath,
      [former, ...argv.slice(argv.findIndex((word) => word.endsWith('main.js')) + 1)],
      { encoding: 'utf8', timeout: 20_000 },
    );
    t.equal(status, 2, `${id} does not start with the former program`);
    t.match(stderr, /was written in format 6; this is a program of format 1/);
  }
});
