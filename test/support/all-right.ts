import type { Test } from 'tap';
import type { Lab } from '../../tools/lab/processes/cluster.js';
import { differencesFromReplay } from '../../tools/lab/processes/inspect.js';
import { Load, type LoadOptions } from '../../tools/lab/processes/load.js';
import { Recorder } from '../../tools/lab/processes/recorder.js';

/**
 * Starts a load. The returned function ends it, and checks that every request was answered, the answers are linearizable, and
 * each node's state is that of its log.
 */
export async function startLoad(
  lab: Lab,
  options: Omit<LoadOptions, 'clients' | 'recorder'>,
): Promise<(t: Test) => Promise<void>> {
  const recorder = new Recorder(lab.client());
  // On a busy machine an election and an eviction together may outlast the default deadline.
  const load = new Load({ clients: [lab.client({ timeoutMs: 20_000 })], recorder, ...options });
  await load.prepare();
  load.start();
  return async (t) => {
    const report = await load.stop();
    t.same(report.failedReads, []);
    t.same(report.failedWrites, []);
    t.same(report.staleReads, []);
    t.same((await recorder.check()).slice(0, 3), []);
    t.same(await differencesFromReplay(lab), []);
  };
}
