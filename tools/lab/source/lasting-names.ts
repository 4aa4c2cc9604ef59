/* The names that stored data, other processes and programs depend on. test/fixtures/pinned-names.txt pins them. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from 'commander';
import protobuf from 'protobufjs';
import { allReasons } from '../../../src/base/errors.js';

export const pinnedFile = 'test/fixtures/pinned-names.txt';

export function lastingNames(root: string, program: Command): ReadonlySet<string> {
  const sources = textsOf(join(root, 'src'), '.ts').join('\n');
  const found = (kind: string, pattern: RegExp): string[] =>
    [...sources.matchAll(pattern)].map(([, ...words]) => [kind, ...words].join(' '));
  const identity = /interface Identity \{\n {2}readonly format[^}]*/.exec(sources)?.[0] ?? '';
  return new Set([
    ...textsOf(join(root, 'proto'), '.proto').flatMap((text) =>
      namesIn(protobuf.parse(text, { keepCase: true }).root),
    ),
    ...found('record', /metaKey\('([^']+)'\)/g),
    ...found('prefix', /const (\w+) = prefix\('(.)'\)/g),
    ...found('file', /join\((?:dir|dataDir|location), '([\w-]+)'/g),
    ...found('header', /'((?:x-)?keychaindb-[a-z-]*[a-z])'/g),
    ...[...identity.matchAll(/readonly (\w+)/g)].map(([, field]) => `identity ${field}`),
    ...allReasons.map((reason) => `reason ${reason}`),
    ...commandsIn(program, 'command'),
  ]);
}

export function pinnedNames(root: string): ReadonlySet<string> {
  return new Set(readFileSync(join(root, pinnedFile), 'utf8').match(/.+/g));
}

function textsOf(dir: string, ending: string): readonly string[] {
  return readdirSync(dir, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith(ending))
    .map((file) => readFileSync(join(dir, file), 'utf8'));
}

/** Fields with their numbers and types, values of enums, and methods. */
function namesIn(part: protobuf.ReflectionObject): string[] {
  const owner = `proto ${part.fullName.slice(1)}`;
  const names = part instanceof protobuf.Namespace ? part.nestedArray.flatMap(namesIn) : [];
  if (part instanceof protobuf.Type) {
    for (const { name, id, type, repeated } of part.fieldsArray) {
      names.push(`${owner}.${name} ${id} ${type}${repeated ? '[]' : ''}`);
    }
  } else if (part instanceof protobuf.Enum) {
    names.push(...Object.entries(part.values).map(([name, id]) => `${owner}.${name} ${id}`));
  } else if (part instanceof protobuf.Service) {
    names.push(...part.methodsArray.map(({ name }) => `${owner}/${name}`));
  }
  return names;
}

function commandsIn(parent: Command, path: string): string[] {
  return parent.commands.flatMap((command) => {
    const name = `${path} ${command.name()}`;
    const flags = command.options.map(({ long }) => `${name} ${long}`);
    return [name, ...flags, ...commandsIn(command, name)];
  });
}
