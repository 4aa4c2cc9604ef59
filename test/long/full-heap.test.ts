import t from 'tap';
import { KeychainError } from '../../src/base/errors.js';
import { until } from '../../tools/lab/base/until.js';
import { Lab } from '../../tools/lab/processes/cluster.js';

t.setTimeout(300_000);
t.test(
  'a server refuses writes before the keys of its leases fill the heap',
  { timeout: 0 },
  async (t) => {
    const lab = await Lab.plan({ count: 1 });
    t.teardown(() => lab.stop());
    lab.named('s1').env = { NODE_OPTIONS: '--max-old-space-size=80' };
    await lab.launch();
    const client = lab.client({ timeoutMs: 20_000 });
    let count = 0;
    const fill = async (): Promise<never> => {
      for (;;) {
        const { id: lease } = await client.leases.grant(600);
        for (let keys = 0; keys < 1_000; keys += 1)
          await client.put(`key/${count++}/`.padEnd(1_000, 'x'), '', { lease });
      }
    };
    const [refusal] = await Promise.all(
      Array.from({ length: 64 }, () => fill().catch(KeychainError.from)),
    );
    t.match(refusal, { reason: 'DISK_FULL', message: /the heap of s1 is nearly full/ });
    const { problems } = await lab.status(
      's1',
      ({ noSpace, problems }) => noSpace !== '' && problems.every(({ passing }) => !passing),
    );
    t.match(problems, [{ kind: 'heap-low' }, { kind: 'no-space', command: /a larger heap/ }]);

    const { revision } = await client.txn({ success: [{ deleteRange: { prefix: 'key/' } }] });
    await client.compact(revision);
    await t.resolves(until('writes resume', () => client.put('after', '')));
  },
);
