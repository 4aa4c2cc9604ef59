/* A node of 0.2.0 converts its store at the upgrade, which takes a while if the store is large. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { OldCluster, timeoutMs, valuesOf } from '../support/old-cluster.js';
import { needsHistory } from '../support/release-builds.js';

const [keys, keysInTxn] = [100_000, 125];
const keyOf = (index: number): string => `large/${String(index).padStart(6, '0')}`;
const valueFor = (index: number): string => `value ${index}`.padEnd(200, '.');

t.test(
  '100,000 keys of 0.2.0 are upgraded under writes, a lock and a watch',
  needsHistory,
  async (t) => {
    const cluster = await OldCluster.start(t, '0.2.0', []);
    const { client, expected, lab } = cluster;
    for (let first = 0; first < keys; first += keysInTxn) {
      const indexes = Array.from({ length: keysInTxn }, (_, offset) => first + offset);
      await client.txn({
        success: indexes.map((index) => ({ put: keyOf(index), value: valueFor(index) })),
      });
    }
    const check = await cluster.hold();
    await cluster.rollUnderWrites();
    await check(t);
    for (const { id: node, dataDir } of lab.of('node')) {
      let [count, right] = [0, 0];
      for await (const { key, value } of lab
        .client({ timeoutMs })
        .entries({ prefix: 'large/', node })) {
        const isRight =
          `${Buffer.from(key)}` === keyOf(count) && `${Buffer.from(value)}` === valueFor(count);
        right += Number(isRight);
        count += 1;
      }
      t.same([count, right], [keys, keys], `the old keys at ${node}`);
      t.same(await valuesOf(client, expected.keys(), node), expected, `the new keys at ${node}`);
      t.notOk(existsSync(join(dataDir, 'set-aside')), `${node} kept its store`);
    }
  },
);
