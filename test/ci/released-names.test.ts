/* The names that programs use, read from the build of the previous release. The protos and the metrics have tests of their own. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from 'commander';
import t from 'tap';
import { program } from '../../src/cmd/program.js';
import { lastingNames, pinnedNames } from '../../tools/lab/source/lasting-names.js';
import { isInChangelog, needsHistory, previousBuild, root } from '../support/release-builds.js';

/** Commands, their aliases, flags and variables. */
function commandNames({ commands }: Command, path = ''): string[] {
  return commands.flatMap((command) =>
    [command.name(), ...command.aliases()].flatMap((word) => {
      const own = command.options.flatMap(({ long, short, envVar }) => [long, short, envVar]);
      const names = own.filter(Boolean).map((name) => `${path}${word} ${name}`);
      return [`${path}${word}`, ...names, ...commandNames(command, `${path}${word} `)];
    }),
  );
}

/** The functions of an object, and of its class. */
function functionNames(object: object, path: string): string[] {
  const prototype = Object.getPrototypeOf(object) ?? Object.prototype;
  const inherited = prototype === Object.prototype ? [] : Object.getOwnPropertyNames(prototype);
  return [...Object.keys(object), ...inherited].flatMap((name) => {
    const member: unknown = Reflect.get(object, name);
    if (typeof member === 'object' && member !== null)
      return functionNames(member, `${path}.${name}`);
    return typeof member === 'function' && name !== 'constructor' ? [`${path}.${name}`] : [];
  });
}

async function namesIn(checkout: string): Promise<readonly string[]> {
  const { program } = await import(join(checkout, 'dist/src/cmd/program.js'));
  const library = await import(join(checkout, 'dist/src/client/client.js'));
  const client = library.connect({ endpoints: ['127.0.0.1:1'] });
  client.close();
  const ofLibrary = Object.keys(library).map((name) => `library.${name}`);
  return [...commandNames(program()), ...ofLibrary, ...functionNames(client, 'client')];
}

/** The names that are gone, although the changelog has no step for them. */
function goneInSilence(
  released: Iterable<string>,
  present: ReadonlySet<string>,
): readonly string[] {
  // The step of a flag stands for its variable, too.
  const wordOf = (name: string): string =>
    (name.split(/[ .]/).at(-1) ?? '').replace(
      /^KEYCHAINDB(_.*)/,
      (_, flag) => `-${flag.toLowerCase().replaceAll('_', '-')}`,
    );
  return [...released].filter((name) => !present.has(name) && !isInChangelog(wordOf(name)));
}

t.test(
  'every command, flag, variable and function is there, or has its upgrade step',
  needsHistory,
  async (t) => {
    const released = await namesIn(previousBuild());
    t.ok(released.includes('client.put') && released.includes('node KEYCHAINDB_DATA_DIR'));
    t.same(goneInSilence(released, new Set(await namesIn(root))), []);
  },
);

t.test('so is every pinned name, and every route of the manual', needsHistory, async (t) => {
  // test/ci/released-protos compares the protos.
  const pinned = [...pinnedNames(previousBuild())].filter((name) => !name.startsWith('proto '));
  t.same(goneInSilence(pinned, lastingNames(root, program())), []);
  const routesIn = (checkout: string): readonly string[] =>
    readFileSync(join(checkout, 'docs/reference/http.md'), 'utf8').match(
      /\b[A-Z]{3,6} \/[^\s`]*/g,
    ) ?? [];
  const [released, routes] = [routesIn(previousBuild()), routesIn(root)];
  t.ok(released.includes('PUT /v1/keys/{key}'));
  t.same(
    released.filter((route) => !routes.includes(route)),
    [],
  );
});
