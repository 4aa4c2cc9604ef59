import assert from 'node:assert/strict';
import t from 'tap';
import { systemRandom } from '../../../src/base/random.js';
import { recordLevelKnown } from '../../../src/base/record-level.js';
import { Backlog } from '../../../src/copy/archive/backlog.js';
import { expired, segmentOf, snapshotFolder } from '../../../src/copy/archive/layout.js';
import { parseKeys, sealObject, unsealObject } from '../../../src/copy/archive/object-format.js';
import { Retention } from '../../../src/copy/archive/retention.js';
import { Timeline } from '../../../src/copy/archive/timeline.js';
import { SeededRandom } from '../../../tools/lab/base/seeded-random.js';
import { SimArchive } from '../../../tools/lab/sim/archive.js';

const [older, newer] = ['a'.repeat(64), 'b'.repeat(64)];
const object = { name: 'v1/x', recordLevel: 0, body: Buffer.from('secret') };
const keysOf = (text: string) => (text === '' ? new Map() : parseKeys(text, 'key'));
const sealed = (keys: string): Buffer => sealObject(object, keysOf(keys), systemRandom);
const opened = (bytes: Uint8Array, keys: string, name = object.name): string =>
  `${Buffer.from(unsealObject(name, bytes, keysOf(keys)))}`;

t.test('the first key encrypts, and all keys decrypt', async (t) => {
  t.notOk(sealed(older).includes('secret'));
  t.notSame(sealed(older), sealed(older), 'each object has a nonce of its own');
  t.equal(opened(sealed(older), `${newer}\r\n\n${older}\n`), 'secret');
  t.throws(() => opened(sealed(`${newer}\n${older}`), older), /--archive-key-file lacks/);
  t.throws(() => opened(sealed(older), ''), /is encrypted: name its key/);
  t.throws(() => opened(sealed(''), older), /is not encrypted/);
});

t.test('a short, long or missing key is refused, and not quoted', async (t) => {
  for (const text of ['\n', older.slice(1), `${older}a`, `${older}\naaaa`, 'x'.repeat(64)])
    t.throws(() => keysOf(text), /^(?!.*aaaa).*64 hexadecimal digits/);
});

t.test('every changed byte, every truncation and another name are noticed', async (t) => {
  for (const keys of ['', older]) {
    const bytes = sealed(keys);
    t.equal(opened(bytes, keys), 'secret');
    t.throws(() => opened(bytes, keys, 'v1/y'), /or renamed/);
    for (const [at, byte] of bytes.entries()) {
      assert.throws(() => opened(bytes.with(at, byte ^ 1), keys), { name: 'KeychainError' });
      assert.throws(() => opened(bytes.subarray(0, at), keys), { reason: 'CORRUPT' });
    }
  }
});

t.test('a newer format or record level is refused', async (t) => {
  for (const header of ['2 anything', `1 ${recordLevelKnown + 1} plain`])
    t.throws(() => opened(Buffer.from(`keychaindb-archive ${header}\n`), ''), /a newer one/);
});

t.test('the newest snapshot before the kept period stays, and at least two', async (t) => {
  const all = [10, 20, 30, 40].map((time) => ({
    time,
    index: time,
    revision: 1,
    folder: '',
    pieces: 1,
  }));
  const counts = [5, 10, 19, 20, 30, 99].map((keptFrom) => expired(all, keptFrom).length);
  t.strictSame(counts, [0, 0, 0, 1, 2, 2]);
});

t.test('a timeline of many hours is listed from its end, and expires from its start', async (t) => {
  const objects = new Map<string, Uint8Array>();
  const at = (index: number) => ({ index, revision: index, time: index * 1_200_000 });
  const segment = (index: number) => segmentOf('ab-1', at(index), at(index));
  for (let index = 1; index <= 30; index += 1) objects.set(segment(index).name, Buffer.of());
  for (const folder of [0, 10, 20].map((index) => snapshotFolder('ab-1', at(index), Buffer.of(1))))
    objects.set(`${folder}0`, Buffer.of()).set(`${folder}end-1`, Buffer.of());
  const timeline = new Timeline(new SimArchive(new SeededRandom(1)).reader(objects), 'ab-1');
  await timeline.listRecent();
  t.strictSame([timeline.runs, timeline.gaps], [[{ first: 21, last: at(30) }], []]);
  await timeline.listOlder();
  t.strictSame(timeline.runs, [{ first: 1, last: at(30) }]);
  await new Retention(timeline).expire(
    expired(timeline.snapshots, at(15).time),
    Infinity,
    () => true,
  );
  t.equal(objects.size, 20 + 4);
  t.ok(objects.has(segment(11).name));
  t.match(timeline.spans, [{ from: at(10), to: at(30) }]);
});

t.test('a long backlog never understates the lag', async (t) => {
  const backlog = new Backlog(0, 0);
  for (let index = 1; index <= 5_000; index += 1) backlog.commit(index, index);
  t.ok(backlog.lagMs(2_000, 5_000) >= 2_999);
  t.equal(backlog.lagMs(4_990, 5_000), 9);
  t.equal(backlog.lagMs(5_000, 9_000), 0);
});
