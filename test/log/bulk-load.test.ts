import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { put } from '../../src/log/engine/engine.js';
import { metaKey, versionKey } from '../../src/log/engine/keys.js';
import { readManifest } from '../../src/log/engine/manifest.js';
import { RocksEngine } from '../../src/log/engine/rocks-engine.js';
import { openLog } from '../../src/log/open-log.js';
import { engines } from './engine/native-engines.js';
import { key } from './support.js';

const versionOf = (entry: number) => put(versionKey(entry, key('k'), false), randomBytes(100));
const progress = put(metaKey('progress'), key('1'));

async function opened(dir: string) {
  return openLog({ engine: await RocksEngine.open(dir), fatal: (error) => t.error(error) });
}

function filesIn(dir: string, pattern: RegExp): Buffer {
  const names = readdirSync(join(dir, 'store')).filter((name) => pattern.test(name));
  return Buffer.concat(names.map((name) => readFileSync(join(dir, 'store', name))));
}

for (const { name, prepare } of engines) {
  t.test(`${name}: a run of loaded versions gets a table of its own`, async (t) => {
    const dir = t.testdir();
    await prepare(dir);
    const { log, records } = await opened(dir);
    const versions = [1, 2, 3, 4].map(versionOf);
    records.write([progress], { sync: true });
    for (const [at, version] of versions.entries()) {
      await log.settled();
      records.load([version]);
      if (at % 2 === 1) records.write([progress], { sync: false });
    }
    await log.close();
    const { tables } = readManifest(filesIn(dir, /^MANIFEST/));
    const prefixes = [...tables.values()].map(({ firstKey, lastKey }) =>
      String.fromCharCode(firstKey[0] ?? 0, lastKey[0] ?? 0),
    );
    t.same(
      prefixes.filter((ends) => ends.startsWith('a')),
      ['aa', 'aa'],
    );
    const writeAhead = filesIn(dir, /\.log$/);
    const again = await opened(dir);
    t.equal(again.damage, undefined);
    for (const { key, value } of versions) {
      t.same(await again.records.get(key), value);
      t.notOk(
        writeAhead.includes(Buffer.from(value)),
        'no receipt would show its loss from that file',
      );
    }
    await again.log.close();
  });

  t.test(`${name}: closing waits for a write behind its flush`, async (t) => {
    const dir = t.testdir();
    await prepare(dir);
    const engine = await RocksEngine.open(dir);
    await engine.load([versionOf(1)]);
    await Promise.all([engine.write([progress], { sync: true }), engine.close()]);
    const again = await RocksEngine.open(dir);
    t.same(await again.get(progress.key), progress.value);
    await again.close();
  });
}
