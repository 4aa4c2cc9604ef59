import t from 'tap';
import { missingCluster, type Surroundings } from '../../src/cmd/verbs/client-command.js';
import type { ProbeAnswer } from '../../src/rpc/streams/probe.js';

function around(
  answer: (address: string) => ProbeAnswer,
  hasCluster = false,
): Surroundings & { readonly said: string[] } {
  const said: string[] = [];
  return {
    prober: { probe: async (address) => answer(address) },
    hasCluster: async () => hasCluster,
    say: (text) => said.push(text),
    said,
  };
}

t.test('without any cluster a verb ends, and names the command that starts one', async (t) => {
  const error = await missingCluster(
    ['127.0.0.1:7400', '[::1]:7400'],
    around(() => 'refused'),
  );
  t.match(error, { reason: 'NOT_SERVING' });
  t.match(error?.message, /^nothing listens at 127\.0\.0\.1:7400, \[::1\]:7400: .*keychaindb demo/);
});

t.test('a proxy that listens, or is slow to say so, is waited for', async (t) => {
  for (const other of ['accepted', 'silent'] as const) {
    const surroundings = around((address) => (address === 'localhost:1' ? 'refused' : other));
    t.equal(await missingCluster(['localhost:1', 'localhost:2'], surroundings), undefined);
    t.same(surroundings.said, []);
  }
});

t.test('where a proxy may be restarting, the verb says what it sees and goes on', async (t) => {
  const here = around(() => 'refused', true);
  t.equal(await missingCluster(['127.0.0.1:7400'], here), undefined);
  t.match(here.said, [/^nothing listens at 127\.0\.0\.1:7400 now, trying again/]);
  // The processes on another machine are not known.
  const elsewhere = around(() => 'refused');
  t.equal(await missingCluster(['db.example:7400'], elsewhere), undefined);
  t.equal(elsewhere.said.length, 1);
});
