/* A build that acknowledges one write, and drops it, must fail every selection of tools/lab/runner. */
import { rmSync } from 'node:fs';
import t from 'tap';
import { build, patched, Types } from '../../tools/lab/mutants/builds.js';
import { one } from '../../tools/lab/mutants/defects/mutant.js';
import { runShortRound, selections, shortRounds } from '../support/short-rounds.js';

const defect = one(
  'the first write of the witness is dropped',
  'no acknowledged write is lost',
  'api/etcd/writes.ts',
  "  const { revision } = await call.run('put', asked);",
  `  if (Buffer.from(key).toString() === 'witness/1') return { header: call.header(1), prevKv: undefined };
  const { revision } = await call.run('put', asked);`,
);
const dir = build(patched(defect), new Types().options);
t.teardown(() => rmSync(dir, { recursive: true }));

for (const name of selections) {
  const options = { skip: shortRounds[name].skip, timeout: 900_000 };
  t.test(`${name} finds the lost write`, options, async (t) => {
    // The failed runs keep their data, which goes with the build.
    const { code, output } = await runShortRound(name, dir, {
      KEYCHAINDB_BUNDLE: 'off',
      TMPDIR: dir,
    });
    t.equal(code, 1);
    t.match(output, /lost writes: \S+ lacks 1 acknowledged writes, from witness\/1 on/);
  });
}
