import { mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { checkEtcdGuard, keepEtcdOut } from '../../src/cmd/host/etcd-guard.js';
import { restoreInto } from '../../src/copy/backup/restore-mark.js';

t.test("a file takes the place of etcd's directory, and hinders no restore", async (t) => {
  const dir = t.testdir({ ours: {}, theirs: { member: { snap: { db: 'data' } } } });
  const [ours, theirs] = [join(dir, 'ours'), join(dir, 'theirs')];
  for (const each of [ours, ours, theirs]) keepEtcdOut(each);
  t.ok(statSync(join(ours, 'member')).isFile());
  t.equal(readFileSync(join(theirs, 'member/snap/db'), 'utf8'), 'data');
  await t.resolves(restoreInto(ours, [], async () => undefined));
  await t.rejects(
    restoreInto(theirs, [], async () => undefined),
    /it has member/,
  );
});

for (const [layout, files] of Object.entries({
  'a server': { node: { store: {} }, coordinator: { store: {} } },
  'a former separate node': { store: {}, coordinator: { store: {} } },
})) {
  t.test(`in the directory of ${layout}, etcd's recipes do not go unnoticed`, async (t) => {
    const dir = t.testdir(files);
    const [member, check] = [join(dir, 'member'), () => checkEtcdGuard(dir)];
    t.doesNotThrow(check, 'before the file was written');
    writeFileSync(member, '');
    t.doesNotThrow(check, 'after a crash before the receipt, or a run of 0.7.0');
    keepEtcdOut(dir);
    t.doesNotThrow(check);
    rmSync(member);
    t.throws(check, /member was removed.*empty all of.*snapshot restore.*touch /);
    mkdirSync(member);
    t.throws(check, /member was replaced by a directory/);
    rmSync(member, { recursive: true });
    writeFileSync(member, '');
    t.doesNotThrow(check, 'after touch');
    for (const name of ['member', 'node', 'store'])
      rmSync(join(dir, name), { recursive: true, force: true });
    t.doesNotThrow(check, 'without the store');
  });
}

t.test("a server may run beside etcd's directory, and after its removal", async (t) => {
  const dir = t.testdir({ node: { store: {} }, member: { snap: {} } });
  keepEtcdOut(dir);
  t.doesNotThrow(() => checkEtcdGuard(dir));
  rmSync(join(dir, 'member'), { recursive: true });
  t.doesNotThrow(() => checkEtcdGuard(dir));
});
