import assert from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gunzipSync, gzipSync } from 'node:zlib';
import { hashSync } from 'bcryptjs';
import t from 'tap';
import { etcdLease } from '../../../src/api/etcd/keys.js';
import { KeychainError } from '../../../src/base/errors.js';
import { KeyLimits, passwordWarnings } from '../../../src/copy/backup/etcd-limits.js';
import { type EtcdFileOptions, etcdPartsOf } from '../../../src/copy/backup/etcd-snapshot.js';
import { readSnapshot, statusOf } from '../../../src/copy/backup/snapshot-file.js';
import type { Part } from '../../../src/copy/backup/snapshot-format.js';
import { KeyValue } from '../../../src/gen/mvccpb/kv.js';
import { loginKeyOf } from '../../../src/model/auth/bcrypt.js';
import { saltOf, whyNoLogin } from '../../../src/model/auth/password.js';
import { fromState, noUsers } from '../../../src/model/auth/users.js';
import { passwords } from '../../../tools/lab/etcd-api/snapshots.js';
import { runCommand } from '../../support/commands.js';

/* The files come from real etcds: tools/lab/write-etcd-snapshot.ts. */

function fixture(name: string): Buffer {
  return gunzipSync(
    readFileSync(new URL(`../../../../test/fixtures/etcd/snapshot-${name}.gz`, import.meta.url)),
  );
}

function partsOf(bytes: Buffer, options?: EtcdFileOptions): readonly Part[] {
  const read = (at: number, length: number): Buffer => bytes.subarray(at, at + length);
  return [...etcdPartsOf({ name: 'etcd.db', size: bytes.length, read }, 0, options)];
}

for (const version of ['3.4', '3.5', '3.6', '3.7']) {
  t.test(
    `a snapshot of etcd ${version} has the keys, leases and users that etcd showed`,
    async (t) => {
      const warnings: string[] = [];
      const parts = partsOf(fixture(`${version}.db`), { warn: (text) => warnings.push(text) });
      const kvs = parts
        .flatMap((part) => (part.$case === 'keys' ? part.value.put : []))
        .map((entry) => ({
          key: Buffer.from(entry.key),
          create_revision: `${entry.createRevision}`,
          mod_revision: `${entry.revision}`,
          version: `${entry.version}`,
          value: Buffer.from(entry.value),
          lease: etcdLease(entry.lease),
        }));
      assert.deepEqual(
        JSON.parse(JSON.stringify(kvs)),
        JSON.parse(fixture('keys.json').toString()),
      );
      t.has(parts[0]?.value, { version: `etcd ${version}` });
      t.has(parts.at(-1)?.value, { revision: 308, keys: kvs.length, leases: 2, users: 3 });
      t.match(warnings, [/"kkk.*5000 bytes: start all servers with --key-bytes-max 5000/]);

      const others = parts.find((part) => part.$case === 'others')?.value;
      t.same(
        others?.leases.map(({ id, ttlSeconds }) => [etcdLease(id), ttlSeconds]),
        [
          ['-7', 600],
          ['8', 900],
        ],
      );
      const users = others?.users ? fromState(others.users) : noUsers;
      const logsIn = async (name: string, password: string): Promise<boolean> =>
        whyNoLogin(users, name, await loginKeyOf(password, saltOf(users, name))) === undefined;
      t.ok(users.enabled);
      t.equal(Buffer.from(users.roles.get('app')?.permissions[0]?.to ?? '').toString(), 'app0');
      t.ok(await logsIn('app', passwords.app));
      t.notOk(await logsIn('app', passwords.root));
      t.notOk(await logsIn('nobody', passwords.root));
      t.equal(users.users.get('certified')?.password, undefined);
    },
  );
}

t.test('without its hash, a damaged file is read or refused, and nothing else', async (t) => {
  const bytes = fixture('3.7.db');
  const outcomes = new Set<string>();
  for (let page = 0; page + 4_096 < bytes.length; page += 4_096) {
    for (let at = page; at < page + 32; at += 2) {
      const changed = Buffer.from(bytes).fill(bytes.readUInt8(at) ^ 0x83, at, at + 1);
      try {
        outcomes.add(`${partsOf(changed, { skipHashCheck: true }).at(-1)?.$case}`);
      } catch (thrown) {
        outcomes.add(KeychainError.from(thrown).reason);
      }
    }
  }
  t.same([...outcomes].sort(), ['CORRUPT', 'end']);
});

t.test('a cut or changed file is refused, and leaves no data directory', async (t) => {
  const bytes = fixture('3.6.db');
  t.throws(() => partsOf(bytes.subarray(0, 20_480)), /it is cut/);
  t.throws(() => partsOf(bytes.subarray(0, -32)), /--skip-hash-check/);
  const dir = t.testdir();
  const file = join(dir, 'etcd.db');
  writeFileSync(file, bytes.fill('x', bytes.indexOf('280 280'), bytes.indexOf('280 280') + 1));
  const place = ['--id=s1', '--peer-listen=127.0.0.1:1', `--data-dir=${join(dir, 'new', 's1')}`];
  t.match(await runCommand(['snapshot', 'restore', file, ...place]), {
    code: 1,
    stderr: /SHA-256 does not match/,
  });
  t.notOk(existsSync(join(dir, 'new')));
});

/** etcd 3.7 got the keys a to c, and the user open with an empty password. It was restored with a bump of 1000, and then lost b. */
const bumped = fileURLToPath(
  new URL('../../../../test/fixtures/etcd/snapshot-bumped.zip', import.meta.url),
);

t.test(
  'a zipped snapshot of a restored etcd is read, and warns before its first part',
  async (t) => {
    const events: string[] = [];
    for await (const part of readSnapshot(bumped, { warn: (text) => events.push(text) })) {
      events.push(part.$case);
      if (part.$case === 'end') t.has(part.value, { keys: 2, revision: 1_005 });
      if (part.$case === 'others')
        t.match(part.value.users?.earlierChanges, {
          compactedRevision: 1_004,
          spans: [{ deleted: 1_005 }],
        });
    }
    t.match(events, [/password of "open" is empty.*user passwd/, 'begin', 'keys', 'others', 'end']);
  },
);

t.test('the entries of a zip file may have absolute paths, as those of RKE do', async (t) => {
  const file = join(t.testdir(), 'rke.zip');
  const renamed = readFileSync(bumped, 'latin1').replaceAll('backup/etcd.db', '/backup/1_etcd');
  writeFileSync(file, renamed, 'latin1');
  t.has(await statusOf(file), { revision: 1_005 });
});

t.test('gzip is unpacked, and other packings name their remedy', async (t) => {
  const file = join(t.testdir(), 'etcd.db');
  const statusOfBytes = (bytes: Buffer) => {
    writeFileSync(file, bytes);
    return statusOf(file);
  };
  const gzipped = gzipSync(fixture('3.5.db'));
  t.has(await statusOfBytes(gzipped), { revision: 308 });
  await t.rejects(statusOfBytes(gzipped.subarray(0, -99)), {
    reason: 'CORRUPT',
    message: /damaged gzip/,
  });
  await t.rejects(statusOfBytes(readFileSync(bumped).subarray(0, -99)), /damaged zip/);
  await t.rejects(statusOfBytes(Buffer.from('28b52ffd', 'hex')), /packed with zstd.*unpack it/);
  const tar = Buffer.concat([Buffer.alloc(257), Buffer.from('ustar')]);
  await t.rejects(statusOfBytes(gzipSync(tar)), /packed with tar and gzip/);
});

t.test('a lease with too many names is named, and refused if it could never end', async (t) => {
  const limits = new KeyLimits();
  const add = (mebibytes: number): void => {
    const stored = { ...KeyValue.decode(Buffer.of()), key: Buffer.alloc(4_096), lease: '255' };
    for (let n = 0; n < 256 * mebibytes; n += 1) limits.check(stored);
  };
  add(3);
  t.same(limits.warnings(), []);
  add(2);
  t.match(limits.warnings(), [/lease ff have 5242880 bytes.*several leases/]);
  add(8);
  t.throws(() => limits.warnings(), { reason: 'BAD_REQUEST', message: /several leases in etcd/ });
});

t.test('the search for empty passwords is bounded, and says what it left out', async (t) => {
  const costly = hashSync('', 4).replace('$04$', '$20$');
  const users = [hashSync('x', 4), costly].map((password) => ({ name: 'u', password, roles: [] }));
  t.match(passwordWarnings(users), { length: 1, 0: /passwords of 1 users were not checked/ });
});
