import { readdirSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { Parser } from 'tap-parser';
import { countCases, summaryOf } from './cases.js';
import { groups } from './long/groups.js';
import { allFiles, filesOf, filesOfGroup, sourceOf, startsCluster } from './suites.js';

const root = fileURLToPath(new URL('../../', import.meta.url));

t.test('every test file is in npm test, in test/ci, or in one group of test/long', async (t) => {
  const files = ['src', 'tools', 'test'].flatMap((folder) =>
    readdirSync(root + folder, { recursive: true, encoding: 'utf8' })
      .filter((file) => /\.(test|spec)\.[cm]?[jt]sx?$/.test(file))
      .map((file) => `${folder}/${file}`),
  );
  const run = [...filesOf('default'), ...['ci', ...Object.keys(groups)].flatMap(filesOfGroup)];
  t.same(run.map((file) => `test/${file}.test.ts`).sort(), files.sort(), 'see test/long/groups.ts');
  t.match(readFileSync(`${root}.ci/run`, 'utf8'), /^export TEST_SUITE=gate\nrun npm cit$/m);
  t.same(filesOf('gate'), [...filesOf('default'), ...filesOfGroup('ci')].sort());
});

t.test('npm test runs the simulator and the search', async (t) => {
  for (const file of ['sim/seeds', 'search/search']) t.ok(filesOf('default').includes(file), file);
});

t.test('files that start clusters lie in the folders whose files run one at a time', async (t) => {
  const starting = allFiles().filter((file) => /\b(Lab|Containers)\.start\(/.test(sourceOf(file)));
  t.same(
    starting.filter((file) => !startsCluster(file)),
    [],
  );
});

t.test('the last line counts cases, and a skipped one as skipped', async (t) => {
  const parser = new Parser();
  const cases = countCases(parser);
  parser.end(`TAP version 14
# Subtest: three assertions
    ok 1
    ok 2
    ok 3
    1..3
ok 1 - three assertions
# Subtest: a group
    # Subtest: fails twice
        not ok 1
        not ok 2
        ok 3
        1..3
    not ok 1 - fails twice
    # Subtest: passes
        ok 1
        1..1
    ok 2 - passes
    1..2
not ok 2 - a group
ok 3 - lacks a program # SKIP needs etcd
1..3
`);
  t.equal(summaryOf(cases), '2 passed, 1 failed, 1 skipped');
  t.same(cases.skipped, ['needs etcd']);
});
