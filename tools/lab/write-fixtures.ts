/*
 * Writes test/fixtures/<version>: a data directory of each kind, a backup, an archive, and one message of each type, every field set,
 * as this commit writes them. Run once for a version: a test reads these files for ever.
 * node dist/tools/lab/write-fixtures.js
 */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import protobuf from 'protobufjs';
import { version } from '../../src/base/version.js';
import { archived, loseAll, planArchived, restoreFirst, useArchiveKey } from './archive/servers.js';
import { Lab, type LabProcess, main } from './processes/cluster.js';
import { call } from './processes/members.js';
import { codecs, toPlain } from './samples/codecs.js';
import { deletedKey, indexedValues, laterValues } from './samples/large-values.js';

const protos = new protobuf.Root();
protos.resolvePath = (_, file) => join('proto', file);
protos
  .loadSync(readdirSync('proto/keychaindb/v1').map((file) => `keychaindb/v1/${file}`))
  .resolveAll();

/** Transactions contain transactions, and a sample of every level would have thousands of fields. */
const depthMax = 2;

function sampleValue({ resolvedType, type, id, options }: protobuf.Field, depth: number): unknown {
  if (resolvedType instanceof protobuf.Type) return sampleOf(resolvedType, 0, depth + 1);
  if (resolvedType instanceof protobuf.Enum) return 1;
  if (type === 'string') return `text-${id}`;
  if (type === 'bytes') return Uint8Array.from([id, 255, 0, id]);
  if (type === 'bool') return true;
  return options?.['jstype'] === 'JS_STRING' ? `${id}000000000000003` : id * 1_000_003;
}

/** The members of each oneof. The parser also makes one of each optional field. */
function oneofsOf(message: protobuf.Type): readonly protobuf.OneOf[] {
  return message.oneofsArray.filter(({ name }) => !name.startsWith('_'));
}

/** A value with every field set; each oneof has its case number `variant`. */
function sampleOf(message: protobuf.Type, variant: number, depth: number): Record<string, unknown> {
  const value: Record<string, unknown> = {};
  const oneofs = oneofsOf(message);
  const isTooDeep = ({ resolvedType }: protobuf.Field): boolean =>
    depth >= depthMax && resolvedType instanceof protobuf.Type;
  for (const field of message.fieldsArray) {
    if (oneofs.some(({ fieldsArray }) => fieldsArray.includes(field))) continue;
    const samples = isTooDeep(field) ? [] : [sampleValue(field, depth)];
    if (field.map) value[field.name] = Object.fromEntries(samples.map((each) => ['key', each]));
    else value[field.name] = field.repeated ? samples : samples[0];
  }
  for (const { name, fieldsArray } of oneofs) {
    const chosen = fieldsArray[variant % fieldsArray.length];
    if (chosen === undefined || isTooDeep(chosen)) continue;
    value[name] = { $case: chosen.name, value: sampleValue(chosen, depth) };
  }
  return value;
}

const dir = join('test/fixtures', version());
rmSync(dir, { recursive: true, force: true });
mkdirSync(dir, { recursive: true });
const messages: unknown[] = [];
for (const [name, codec] of codecs) {
  // The entries of a map are no message of their own.
  if (name.includes('_')) continue;
  const message = protos.lookupType(`keychaindb.v1.${name}`);
  const variants = Math.max(1, ...oneofsOf(message).map(({ oneof }) => oneof.length));
  for (let variant = 0; variant < variants; variant += 1) {
    const bytes = Buffer.from(codec.encode(sampleOf(message, variant, 0)).finish());
    messages.push({ name, hex: bytes.toString('hex'), value: toPlain(codec.decode(bytes)) });
  }
}
const lines = messages.map((message) => `  ${JSON.stringify(message)}`).join(',\n');
writeFileSync(join(dir, 'messages.json'), `[\n${lines}\n]\n`);

function keep({ id, dataDir }: LabProcess, name = id): void {
  // RocksDB's own notes, its lock and the reserved space are no data.
  const filter = (file: string): boolean => !/^LOG|^LOCK$|^OPTIONS|^reserve$/.test(basename(file));
  cpSync(dataDir, join(dir, name), { recursive: true, filter });
}

/** A node and a coordinator that were killed: their data is in the write-ahead log. */
async function writeRoles(lab: Lab): Promise<void> {
  const client = lab.client();
  await client.put('greeting', 'hello');
  await client.put('greeting', 'hello again');
  await client.put('gone', 'soon');
  await client.delete('gone');
  for (const id of ['node-1', 'coordinator-1']) await lab.kill(id);
  for (const id of ['node-1', 'coordinator-1']) keep(lab.named(id));
}

/** A server with tables, a compaction, a lease and users, after an orderly stop; and its backup. */
async function writeServer(lab: Lab): Promise<void> {
  const server = lab.named('server-1');
  const client = lab.client({ timeoutMs: 60_000 });
  for (let index = 0; index < 60; index += 1)
    await client.put(`key/${index % 20}`, `value ${index}`);
  await client.compact(50);
  await client.put(Buffer.of(0xff, 0), 'long '.repeat(200));
  await client.put('leased', 'x', { lease: (await client.leases.grant(3_600, { id: '7' })).id });
  await lab.kill(server.id);
  lab.start(server.id);
  await client.delete('key/0');
  await client.auth.addRole('reader');
  await client.auth.grantPermission('reader', 'read', { prefix: 'key/' });
  for (const [user, role] of Object.entries({ root: 'root', app: 'reader' })) {
    await client.auth.addUser(user, 'secret');
    await client.auth.grantRole(user, role);
  }
  await client.auth.enable();
  const login = ['--endpoints', server.grpc, '--user', 'root', '--password-file', '-'];
  execFileSync(process.execPath, [main, 'snapshot', 'save', join(dir, 'backup'), ...login], {
    input: 'secret',
  });
  lab.signal(server.id, 'SIGTERM');
  await lab.gone(server.id);
  keep(server);
}

/**
 * A server saves its index only from 131,072 versions on, which would make a fixture of megabytes. This flag of Node lowers that number
 * in a server that runs from its modules.
 */
function savingEarly(): string {
  const compaction = new URL('../../src/chain/store/compaction.js', import.meta.url);
  const script = `(await import('${compaction}')).compactionDefault.unsavedMin = ${indexedValues.size};`;
  return `--import=data:text/javascript,${encodeURIComponent(script)}`;
}

/** A killed server with blob files and a saved index. Some keys have changed since the index was saved. */
async function writeBlobs(lab: Lab): Promise<void> {
  const server = lab.named('server-1');
  await lab.kill(server.id, 'SIGTERM');
  server.argv = server.argv.toSpliced(1, 0, savingEarly());
  server.env = { KEYCHAINDB_BUNDLE: 'off' };
  await lab.launch(server.id);
  const client = lab.client({ timeoutMs: 60_000 });
  // Only a batch of 32 KiB or more goes to a blob file.
  const putAll = (values: ReadonlyMap<string, Buffer>): Promise<unknown> =>
    client.txn({ success: [...values].map(([put, value]) => ({ put, value })) });
  await putAll(indexedValues);
  // This call returns when the upkeep of the store has run.
  await call(server, 'maintenance/defragment', {});
  await putAll(laterValues);
  await client.delete(deletedKey);
  await lab.kill(server.id);
  keep(server, 'server-with-blobs');
}

/** An encrypted archive with two timelines: the second one begins with a restore to revision 4 of the first. */
async function writeArchive(lab: Lab, url: string): Promise<void> {
  await lab.launch();
  const first = lab.client({ timeoutMs: 60_000 });
  await archived(lab, (await first.put('greeting', 'hello')).revision);
  await first.put('leased', 'x', { lease: (await first.leases.grant(3_600, { id: '7' })).id });
  await first.auth.addUser('app', 'secret');
  await archived(lab, (await first.put('gone', 'soon')).revision);
  await first.delete('gone');
  await archived(lab, (await first.put('greeting', 'first timeline')).revision);
  await loseAll(lab);
  await restoreFirst(lab, url, '--to-revision', '4');
  await lab.launch();
  const second = lab.client({ timeoutMs: 60_000 });
  await archived(lab, (await second.put('restored', 'yes')).revision);
  await archived(lab, (await second.put('greeting', 'second timeline')).revision);
  await lab.kill('s1', 'SIGTERM');
}

for (const [shape, write] of [
  [{ nodes: 1, coordinators: 1 }, writeRoles],
  [{ servers: 1, args: ['--log-entries-max', '40'] }, writeServer],
  [{ servers: 1 }, writeBlobs],
] as const) {
  const lab = await Lab.start(shape);
  await write(lab).finally(() => lab.stop());
}
useArchiveKey(dir);
const archive = resolve(dir, 'archive');
const archiving = await planArchived(archive, { count: 1 });
await writeArchive(archiving, archive).finally(() => archiving.stop());
process.stdout.write(
  `${messages.length} messages, four data directories, a backup and an archive in ${dir}\n`,
);
