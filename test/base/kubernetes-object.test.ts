import t from 'tap';
import {
  identityOf,
  kubernetesObject,
  objectLimits,
  pathsOf,
  treeOf,
} from '../../src/base/kubernetes-object.js';
import { MessageWriter } from '../../src/base/message-writer.js';
import { comparable, valuePreview } from '../../src/console/model/value-text.js';
import { differenceOf } from '../../src/copy/undo/difference.js';
import { valueCell } from '../../tools/log/value-cell.js';
import { storedByKubernetes as stored } from '../support/kubernetes-objects.js';

const linesOf = (value: Uint8Array, showsSecrets = false): string[] =>
  pathsOf(kubernetesObject(value, showsSecrets)?.lines ?? []);
const field = (number: number, content: Uint8Array | string): Uint8Array =>
  new MessageWriter().bytes(number * 8 + 2, Buffer.from(content)).finish();
const objectOf = (kind: string, content: Uint8Array): Buffer =>
  Buffer.concat([Buffer.from('k8s\0'), field(1, field(2, kind)), field(2, content)]);

t.test('metadata has names, and the other fields have numbers', async (t) => {
  const object = kubernetesObject(stored('deployments', 1));
  t.equal(object?.title, 'Deployment shop/web');
  t.same(treeOf(object?.lines ?? []).slice(0, 4), [
    'apiVersion: apps/v1',
    'kind: Deployment',
    'metadata:',
    '  name: web',
  ]);
  for (const line of [
    'metadata.labels.app: web',
    'metadata.creationTimestamp: 2027-01-04T18:52:14Z',
    '2.1: 5',
    '2.3.2.2.2: nginx:1.28',
  ])
    t.ok(linesOf(stored('deployments', 1)).includes(line), line);
  t.match(
    treeOf(kubernetesObject(stored('configmaps', 1))?.lines ?? []).join('\n'),
    'data:\n  app.conf:\n    listen 80\n    workers 8\n  mode: fast',
  );
});

t.test(
  'a message that looks like text is read as a message, and a negative number as one',
  async (t) => {
    const name = 'a'.repeat(40);
    const negative = new MessageWriter().int64(16, -2).finish();
    t.same(linesOf(objectOf('X', Buffer.concat([field(3, field(1, name)), negative]))).slice(2), [
      `3.1: ${name}`,
      '2: -2',
    ]);
  },
);

t.test('a diff of two versions has only the changed fields', async (t) => {
  const lines = differenceOf({
    present: stored('deployments', 1),
    value: stored('deployments', 0),
  });
  t.same(
    lines.filter((line) => !line.includes('metadata.')),
    ['- 2.1: 5', '+ 2.1: 3', '- 2.3.2.2.2: nginx:1.28', '+ 2.3.2.2.2: nginx:1.27'],
  );
});

t.test('objects that differ never look alike', async (t) => {
  const spec = (...fields: readonly Uint8Array[]) => objectOf('X', field(2, Buffer.concat(fields)));
  const [pods, namespaces] = [field(1, 'web'), field(2, 'shop')];
  const long = (last: number) => field(3, Buffer.concat([Buffer.alloc(99, 0xff), Buffer.of(last)]));
  for (const [present, value, wanted] of [
    [spec(field(2, '')), spec(field(2, ''), field(2, '')), ['+ 2.2[1]: ""']],
    [spec(pods), spec(pods, field(2, '')), ['+ 2.2: ""']],
    [
      spec(field(2, Buffer.concat([pods, namespaces]))),
      spec(field(2, pods), field(2, namespaces)),
      ['- 2.2.2: shop', '+ 2.2[1].2: shop'],
    ],
    [spec(field(3, 'a')), spec(field(3, 'a\n')), ['- 2.3: a', '+ 2.3: "a\\n"']],
    [spec(field(3, '')), spec(field(3, '""')), ['- 2.3: ""', '+ 2.3: "\\"\\""']],
    [spec(field(3, 'a\nb\n')), spec(field(3, 'a\nb')), ['+ 2.3: (no line break at the end)']],
  ] as const)
    t.strictSame(differenceOf({ present, value }), wanted);
  t.match(differenceOf({ present: spec(long(1)), value: spec(long(2)) }), [
    /100 bytes\)$/,
    /100 bytes, changed\)$/,
  ]);
});

t.test('the identity of an object is read from Protobuf and JSON', async (t) => {
  const owner = field(13, Buffer.concat([field(3, 'web'), field(4, 'u1')]));
  const metadata = field(1, Buffer.concat([field(5, 'u2'), field(9, Buffer.of(8, 1)), owner]));
  const owners = [{ uid: 'u1', name: 'web' }];
  const wanted = { kind: 'Pod', uid: 'u2', owners, isTerminating: true };
  t.strictSame(identityOf(objectOf('Pod', metadata)), wanted);
  const json = {
    kind: 'Pod',
    metadata: { uid: 'u2', ownerReferences: owners, deletionTimestamp: 'x' },
  };
  t.strictSame(identityOf(Buffer.from(JSON.stringify(json))), wanted);
  t.match(identityOf(stored('deployments', 0)), { uid: /^[\da-f-]{36}$/, isTerminating: false });
  t.equal(identityOf(stored('serviceaccounts', 0)), 'unreadable');
  for (const other of ['', 'text', '{"kind":']) t.equal(identityOf(Buffer.from(other)), undefined);
});

t.test('a Secret shows which value changed, and the values only on request', async (t) => {
  const [present, value] = [stored('secrets', 0), stored('secrets', 1)];
  const shown = JSON.stringify([
    differenceOf({ present, value }),
    comparable(present, value),
    valuePreview(value),
  ]);
  t.notMatch(shown, /-password/, 'also the copy of `kubectl apply` is hidden');
  t.match(shown, '+ data.password: (hidden, changed)');
  t.notMatch(shown, 'user: (hidden, changed)');
  t.ok(
    differenceOf({ present, value }, { showSecrets: true }).includes(
      '+ data.password: other-password',
    ),
  );
  t.match(comparable(present, value, true).before, 'password: first-password');
});

t.test('a Secret in JSON, and a field of a later release, are hidden too', async (t) => {
  const json = Buffer.from(
    '{"kind":"Secret","apiVersion":"v1","metadata":{"name":"db"},"data":{"a":"c2VjcmV0"}}',
  );
  t.same(valuePreview(json), { text: 'Secret db', isDescription: true });
  t.notMatch(differenceOf({ present: json, value: undefined }).join(), 'c2Vj');
  t.match(differenceOf({ present: json, value: undefined }, { showSecrets: true }).join(), 'c2Vj');
  t.same(linesOf(objectOf('Secret', field(9, 'password'))).slice(2), ['9: (hidden)']);
});

t.test('a truncated Secret says so, and shows no value', async (t) => {
  const whole = stored('secrets', 0);
  for (let length = 20; length < whole.length - 4; length += 1) {
    const text = linesOf(whole.subarray(0, length)).join('\n');
    if (!text.includes('damaged') || text.includes('-password')) t.fail(`${length}: ${text}`);
  }
  t.equal(kubernetesObject(Buffer.from('k8s\0\xff')), undefined);
});

t.test('an encrypted object says so, and whether it has changed', async (t) => {
  const present = stored('serviceaccounts', 0);
  const title = 'encrypted by Kubernetes with aescbc:key1';
  t.match(kubernetesObject(present, true), { title, isEncrypted: true });
  t.same(differenceOf({ present, value: Buffer.concat([present, Buffer.of(1)]) }), [
    `- content: (${title})`,
    `+ content: (${title}, changed)`,
  ]);
  t.match(kubernetesObject(Buffer.from('k8s:enc:kms:v2:vault:\n\x01'))?.title, /kms:vault$/);
});

t.test('depth, lines and size are bounded', async (t) => {
  let deep = field(2, 'x');
  for (let level = 0; level < 2_000; level += 1) deep = field(2, deep);
  const depths = kubernetesObject(objectOf('X', deep))?.lines.map(({ path }) => path.length) ?? [];
  t.equal(Math.max(...depths), objectLimits.depth);
  for (const wide of [Buffer.alloc(1 << 20, '\x10\x01'), field(2, 'line\n'.repeat(200_000))]) {
    const lines = kubernetesObject(objectOf('X', wide))?.lines ?? [];
    t.equal(lines.length, objectLimits.lines + 1);
    t.match(lines.at(-1)?.text, 'cut after');
  }
  t.same(linesOf(objectOf('X', field(2, 'x'.repeat(objectLimits.bytes)))).slice(1), [
    'kind: X',
    '…: (not read: over 4 MiB)',
  ]);
});

t.test('a table of the log tools hides a Secret in each storage format', async (t) => {
  const yaml = (kind: string) => `apiVersion: v1\ndata:\n  a: c2VjcmV0\nkind: ${kind}\n`;
  const json = '{"kind":"Secret","apiVersion":"v1","data":{"a":"c2VjcmV0"}}';
  for (const value of [Buffer.from(yaml('Secret')), Buffer.from(json), stored('secrets', 0)])
    t.match(valueCell(value, 200), /^Secret.* \(hidden\)$/);
  t.match(valueCell(Buffer.from(yaml('ConfigMap')), 200), /c2VjcmV0/);
});
