/*
 * Makes src/gen from proto/: ts-proto's code, with our reader and writer of messages in the place of the library's. A uint64
 * is read without a BigInt and a text between, and a message is written into one room that all of them share. npm run generate
 */
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';

execFileSync('npx', ['buf', 'generate', '--exclude-path', 'proto/google'], { stdio: 'inherit' });

const root = 'src/gen/';
const library = 'import { BinaryReader, BinaryWriter } from "@bufbuild/protobuf/wire";';
/** The arguments of `replace`, in their order. */
const rewrites = [
  // What is absent is one array for all: none of its bytes can be changed.
  [/new Uint8Array\(0\)/g, 'noBytes'],
  [/longToNumber\(reader\.(u?int64)\(\)\)/g, 'reader.$1Number()'],
  [/Buffer\.from\((\w+)\.encode\(value\)\.finish\(\)\)/g, 'encoded($1, value)'],
  // Our writer takes the tag with the value. The items of a packed field have none.
  [/writer\.(\w+)\(v\)/g, 'writer.$1(0, v)'],
  [/writer\.uint32\((\d+)\)\.fork\(\)/g, 'writer.fork($1)'],
  [/writer\.uint32\((\d+)\)\.(\w+)\(/g, 'writer.$2($1, '],
  [/(const Header: MessageFns<Header> = )(\{[\s\S]*?\n\});/, '$1cachedCodec<Header>($2);'],
  [/\b(message\.\w+\.push\()/g, 'reader.countItem(); $1'],
  [/\nfunction longToNumber[\s\S]*?\n}\n/, ''],
];
const unmatched = new Set(rewrites);
for (const name of readdirSync(root, { recursive: true })) {
  if (!name.endsWith('.ts')) continue;
  const base = `${'../'.repeat(name.split('/').length)}base`;
  const made = readFileSync(root + name, 'utf8');
  if (!made.includes(library)) throw new Error(`${name}: ts-proto's code isn't as we know it`);
  let text = made;
  for (const rewrite of rewrites) {
    const before = text;
    text = text.replace(...rewrite);
    if (text !== before) unmatched.delete(rewrite);
  }
  const writer = text.includes('encoded(') ? 'encoded, MessageWriter' : 'MessageWriter';
  const ours = [
    ...(text.includes('noBytes') ? [`import { noBytes } from "${base}/bytes.js";`] : []),
    ...(text.includes('cachedCodec')
      ? [`import { cachedCodec } from "${base}/cached-codec.js";`]
      : []),
    `import { MessageReader as BinaryReader } from "${base}/message-reader.js";`,
    `import { ${writer} as BinaryWriter } from "${base}/message-writer.js";`,
  ];
  writeFileSync(root + name, text.replace(library, ours.join('\n')));
}
for (const rewrite of unmatched)
  throw new Error(`ts-proto's code has changed: ${rewrite[0]} matches nothing`);

/** Writes descriptions of .proto files, and of all that they import. */
function describe(folder, paths) {
  const described = [
    ...paths.flatMap((path) => ['--path', `proto/${path}`]),
    '--exclude-source-info',
  ];
  const descriptors = execFileSync('npx', [
    ...['buf', 'build', ...described, '--as-file-descriptor-set', '-o', '-#format=binpb'],
  ]);
  writeFileSync(
    `${root}${folder}/descriptors.ts`,
    `/** A FileDescriptorSet in base64. */\nexport const descriptors =\n  '${descriptors.toString('base64')}';\n`,
  );
}

// The JSON of etcd's API needs the names of all fields, and tools ask for those of all services.
describe('etcdserverpb', ['etcdserverpb', 'v3lockpb', 'v3electionpb']);
describe('keychaindb/v1', [
  ...['kv', 'coordinator', 'telemetry', 'archive'].map((name) => `keychaindb/v1/${name}.proto`),
  'google/rpc',
]);

/** kv.proto with the definitions that it uses of other files: clients in other languages need this one file. */
function standAlone() {
  const folder = 'proto/keychaindb/v1/';
  const definition = /^(?:\/\/.*\n)*(?:message|enum) (\w+) \{(?:\}|[\s\S]*?^\})/gm;
  const others = readdirSync(folder)
    .filter((name) => name !== 'kv.proto')
    .sort();
  const unused = new Set(
    others.flatMap((name) => [...readFileSync(folder + name, 'utf8').matchAll(definition)]),
  );
  const parts = [
    readFileSync(`${folder}kv.proto`, 'utf8')
      .replace(/(^import .*\n)+\n/m, '')
      .trim(),
  ];
  for (const part of parts) {
    const words = new Set(part.replaceAll(/\/\/.*/g, '').match(/\w+/g));
    for (const found of unused)
      if (words.has(found[1]) && unused.delete(found)) parts.push(found[0]);
  }
  return `// Made by \`npm run generate\` from ${folder}. Do not edit.\n\n${parts.join('\n\n')}\n`;
}

writeFileSync('packaging/kv.proto', standAlone());
