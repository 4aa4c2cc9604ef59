import t from 'tap';
import {
  type PrepareRecords,
  prepareMethod,
  recordPreparer,
} from '../../src/coordinator/prepare-records.js';
import type { Call } from '../../src/rpc/call.js';
import type { UnaryMethod } from '../../src/rpc/method.js';
import { type Network, TransportError } from '../../src/rpc/network.js';
import { ManualClock } from '../support/manual-clock.js';

/** The coordinator `own` prepares itself and the others for level 6. `levels`: the newest that each reads; 0: it is silent. */
async function prepare(
  levels: Readonly<Record<string, number>>,
  who: Parameters<PrepareRecords>[2],
) {
  const marked: string[] = [];
  const raiseOf = (id: string) => async (): Promise<void> => void marked.push(id);
  const call = async (at: string, _method: unknown, request: unknown): Promise<unknown> => {
    const level = levels[at];
    if (!level) throw new TransportError(at, 'no answer', true);
    return (prepareMethod(at, level, raiseOf(at)) as UnaryMethod).run({} as Call, request);
  };
  const own = { address: 'own', raise: raiseOf('own') };
  const preparer = recordPreparer(own, { call } as unknown as Network, new ManualClock());
  const outcome = await preparer(['own', ...Object.keys(levels)], 6, who).then(
    () => 'prepared',
    ({ reason }) => reason,
  );
  return [outcome, marked.sort().join(' ')];
}

t.test('no directory is marked unless all coordinators read the level', async (t) => {
  t.same(await prepare({ b: 6, c: 6 }, 'all'), ['prepared', 'b c own']);
  t.same(await prepare({ b: 6, c: 5 }, 'all'), ['VERSION_UNKNOWN', '']);
  t.same(await prepare({ b: 6, c: 0 }, 'all'), ['NOT_SERVING', '']);
});

t.test('a change of members skips silent coordinators, if a majority answers', async (t) => {
  t.same(await prepare({ b: 6, c: 0 }, 'majority'), ['prepared', 'b own']);
  t.same(await prepare({ b: 6, c: 0, d: 0 }, 'majority'), ['NO_LEADER', '']);
  t.same(await prepare({ b: 6, c: 5 }, 'majority'), ['VERSION_UNKNOWN', ''], 'but no older one');
});

t.test('a dry run marks no directory', async (t) => {
  t.same(await prepare({ b: 6, c: 6 }, 'nobody'), ['prepared', '']);
  t.same(await prepare({ b: 6, c: 5 }, 'nobody'), ['VERSION_UNKNOWN', '']);
});
