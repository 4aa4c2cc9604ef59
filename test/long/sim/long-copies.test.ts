/* C1 while a state transfer takes long. The covering seeds of the gate draw one of these cases. */
import t from 'tap';
import { Core } from '../../../tools/lab/sim/core.js';
import { copyCauses, copyEvents, strikeDuringCopy } from '../../../tools/lab/sim/long-copy.js';
import { Script } from '../../../tools/lab/sim/script.js';

for (const cause of copyCauses) {
  for (const event of copyEvents) {
    t.test(`a server is ${cause} and copies slowly, and another ${event}`, async (t) => {
      const cluster = new Script(2);
      await cluster.begin();
      await cluster.written(100);
      await strikeDuringCopy(cluster, cluster.random, cause, event);
      t.ok(cluster.coverage.met.has('written beside a long copy'));
      await cluster.finish(Core.all(cluster));
    });
  }
}
