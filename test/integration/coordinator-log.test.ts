import t from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { startLab } from '../support/labs.js';

t.test('a coordinator that starts again does not repeat the changes of its log', async (t) => {
  const lab = await startLab(t, { nodes: 1, coordinators: 1 });
  const id = 'coordinator-1';
  await lab.kill(id);
  const before = lab.log(id);
  const added = (): string => lab.log(id).slice(before.length);
  lab.start(id);
  await until('it has read its log', () => added().includes('goes on from epoch'));
  t.notMatch(added(), /epoch 1:/);
  t.match(before, /epoch 1:/);
});
