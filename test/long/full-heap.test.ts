import t from 'tap';
import { KeychainError } from '../../src/base/errors.js';
import { until } from '../../tools/lab/base/until.js';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { ask } from '../support/asking.js';

t.setTimeout(300_000);
for (const keyBytes of [1_000, 20])
  t.test(
    `a server refuses writes while it can still compact the ${keyBytes}-byte keys of its leases`,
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
            await client.put(`key/${count++}/`.padEnd(keyBytes, 'x'), '', { lease });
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

      // The first compaction copies all keys. The second one also reads that copy.
      for (const prefix of ['key/0/', 'key/']) {
        const { revision } = await client.txn({ success: [{ deleteRange: { prefix } }] });
        await client.compact(revision);
        const { status } = await ask(lab.named('s1').grpc, '/v3/maintenance/defragment', {
          method: 'POST',
          body: '{}',
        });
        t.equal(status, 200);
      }
      await t.resolves(until('writes resume', () => client.put('after', '')));
    },
  );
