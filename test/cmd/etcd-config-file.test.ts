import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { etcdSettingsIn } from '../../src/cmd/flags/etcd-config-file.js';

const file = join(t.testdir(), 'etcd.yml');

function settingsOf(text: string): Readonly<Record<string, string>> {
  writeFileSync(file, text);
  return Object.fromEntries(etcdSettingsIn(file).map(({ name, value }) => [name, value]));
}

t.test("the file is read as etcd's YAML 1.1", async (t) => {
  const anchors = 'x-a: &a {data-dir: a}\nx-b: &b {data-dir: b}\n';
  for (const [text, name, value] of [
    ['data-dir: a\ndata-dir: b', 'data-dir', 'b'],
    ['data-dir: a\nData-Dir: b', 'data-dir', 'a'],
    ['x: &key data-dir\n*key : a', 'data-dir', 'a'],
    ['Data-Dir: a', 'data-dir', 'a'],
    ['%YAML 1.1\n---\ndata-dir: a\n---\ndata-dir: b\n', 'data-dir', 'a'],
    ['data-dir: a\n...\n', 'data-dir', 'a'],
    ['data-dir: !!str 2027', 'data-dir', '2027'],
    ['data-dir: !unsafe a', 'data-dir', 'a'],
    ['data-dir: !!binary YQ==', 'data-dir', 'a'],
    ['data-dir: "a"# no space', 'data-dir', 'a'],
    ['data-dir: ~', 'data-dir', ''],
    [`${anchors}<<: *a`, 'data-dir', 'a'],
    [`${anchors}<<: [*a, *b]`, 'data-dir', 'a'],
    [`${anchors}<<: *a\n<<: *b`, 'data-dir', 'b'],
    [`${anchors}<<: *a\ndata-dir: c`, 'data-dir', 'c'],
    [`${anchors}data-dir: c\n<<: *a`, 'data-dir', 'a'],
    ['name: e1', 'name', 'e1'],
    ['name: 007', 'name', '007'],
    ['quota-backend-bytes: 8_589_934_592', 'quota-backend-bytes', '8589934592'],
    ['quota-backend-bytes: 8.589934592e+09', 'quota-backend-bytes', '8589934592'],
    ['max-txn-ops: !!int 0x100', 'max-txn-ops', '256'],
    ['max-txn-ops: 0400', 'max-txn-ops', '256'],
    ['watch-progress-notify-interval: 5e+09', 'watch-progress-notify-interval', '5000000000ns'],
    ['watch-progress-notify-interval: 5s', 'watch-progress-notify-interval', '5s'],
    ['client-transport-security: {Client-Cert-Auth: !!bool yes}', 'client-cert-auth', 'yes'],
  ] as const) {
    t.equal(settingsOf(text)[name], value, text);
  }
  for (const text of ['---\n', '# name: a\n']) t.same(settingsOf(text), {}, text);
});

t.test('a refusal names the file and the cause', async (t) => {
  for (const [text, cause] of [
    ['name: [', /not YAML: .* at line 1/],
    ['\n', /it is empty/],
    ['- name: a', /the file must have keys with values/],
    ['client-transport-security: true', /client-transport-security must have keys/],
    ['<<: 1', /the value of << must have keys/],
    ['name: *none', /alias.*none/],
    ['x: &x {<<: *x}\n<<: *x', /merges itself/],
  ] as const) {
    t.throws(() => settingsOf(text), new RegExp(`etcd.yml: .*${cause.source}`), text);
  }
});
