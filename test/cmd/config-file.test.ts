import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Option } from 'commander';
import t from 'tap';
import { stringify } from 'yaml';
import { commandAt } from '../../src/cmd/flags/command.js';
import { applyConfigFile } from '../../src/cmd/flags/config-file.js';
import { program } from '../../src/cmd/program.js';
import { refusal } from '../support/refusal.js';

const main = fileURLToPath(new URL('../../src/cmd/main.js', import.meta.url));
const dir = mkdtempSync(join(tmpdir(), 'keychaindb-config-'));
t.teardown(() => rmSync(dir, { recursive: true }));

function fileOf(content: unknown, ending: string): string {
  const file = join(dir, `${readdirSync(dir).length}${ending}`);
  writeFileSync(file, typeof content === 'string' ? content : JSON.stringify(content));
  return file;
}

/** The values with which a verb would run. */
async function valuesOf(
  verb: string,
  content: unknown,
  args: readonly string[] = [],
  ending = '.json',
): Promise<Readonly<Record<string, unknown>>> {
  const root = program();
  const file = fileOf(content, ending);
  const argv = [verb, ...args, '--config', file];
  await applyConfigFile(root, argv);
  const command = root.commands.find((c) => c.name() === verb);
  let values: Record<string, unknown> = {};
  command?.action(function (this: typeof command) {
    values = this?.opts() ?? {};
  } as never);
  await root.parseAsync(argv, { from: 'user' });
  return values;
}

const node = {
  id: 'n1',
  listen: '127.0.0.1:1',
  'data-dir': '/tmp/n1',
  coordinators: ['127.0.0.1:3', '127.0.0.1:4'],
};

t.test('a flag that can be repeated takes a list, and the command line replaces it', async (t) => {
  const content = { prefix: ['a,b', 'c'] };
  t.strictSame((await valuesOf('export', content))['prefix'], ['a,b', 'c']);
  t.strictSame((await valuesOf('export', content, ['--prefix', 'd']))['prefix'], ['d']);
});

t.test('a file gives flags their values, mandatory ones too', async (t) => {
  const values = await valuesOf('node', { ...node, 'heartbeat-ms': 70, join: true });
  t.match(values, { id: 'n1', heartbeatMs: 70, join: true, dataDir: '/tmp/n1' });
  t.same(values['coordinators'], ['127.0.0.1:3', '127.0.0.1:4']);
  t.equal(values['readLeaseMs'], 400, 'the default of what it does not name');
});

t.test('a flag wins over the environment, that over the file', async (t) => {
  process.env['KEYCHAINDB_READ_LEASE_MS'] = '2000';
  t.teardown(() => delete process.env['KEYCHAINDB_READ_LEASE_MS']);
  const content = { ...node, 'heartbeat-ms': 70, 'read-lease-ms': 3000, 'detection-ms': 900 };
  const values = await valuesOf('node', content, ['--heartbeat-ms', '80']);
  t.match(values, { heartbeatMs: 80, readLeaseMs: 2000, detectionMs: 900 });
});

t.test('of two files, a server reads the last', async (t) => {
  const first = fileOf({ ...node, id: 'first' }, '.json');
  t.match(await valuesOf('node', node, ['--config', first]), { id: 'n1' });
});

/** By the placeholder of a flag: what a user writes, and what that means. */
const samples: Readonly<Record<string, readonly [written: unknown, meant: unknown]>> = {
  bytes: ['2KiB', 2_048],
  count: [7, 7],
  dir: ['/a/dir', '/a/dir'],
  duration: ['90s', 90_000],
  file: ['/a/file', '/a/file'],
  'host:port': ['h:7', 'h:7'],
  'host:port,…': [
    ['h:7', 'h:8'],
    ['h:7', 'h:8'],
  ],
  id: ['007', '007'],
  'id=host:port,…': [
    ['a=h:7', 'b=h:8'],
    new Map([
      ['a', 'h:7'],
      ['b', 'h:8'],
    ]),
  ],
  ms: [77, 77],
  name: ['a', 'a'],
  'name,…': [
    ['a', 'b'],
    ['a', 'b'],
  ],
  'origin,…': [
    ['http://a', 'http://b'],
    ['http://a', 'http://b'],
  ],
  part: [0.125, 0.125],
  time: ['45s', 45_000],
  url: ['http://h:7', 'http://h:7'],
  'url,…': [
    ['http://h:7', 'http://h:8'],
    ['h:7', 'h:8'],
  ],
  '--advertise-client-urls': [['http://h:7'], ['http://h:7']],
  '--archive': ['/an/archive', '/an/archive'],
  '--archive-restore': [7, { flag: '7', revision: 7 }],
  '--cipher-suites': [['TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256'], 'ECDHE-RSA-AES128-GCM-SHA256'],
  '--log-bytes-max': ['2MiB', 2 ** 21],
};

function samplesOf(option: Option): readonly (readonly [written: unknown, meant: unknown])[] {
  const { long = '', flags, argChoices } = option;
  const placeholder = /<(.*)>/.exec(flags)?.[1];
  if (placeholder === undefined)
    return [true, false].map((isOn) => [isOn, isOn !== long.startsWith('--no-')]);
  if (argChoices !== undefined) return argChoices.map((choice) => [choice, choice]);
  return [samples[long] ?? samples[placeholder] ?? assert.fail(`add a sample for ${flags}`)];
}

t.test(
  'each flag of the server has the same value from the command line, a variable, YAML and JSON',
  async (t) => {
    const place = {
      id: 's',
      listen: 'h:1',
      'peer-listen': 'h:2',
      'data-dir': 'd',
      cluster: 's=h:2',
    };
    const { options } = commandAt(program(), ['server']).found;
    for (const option of options.filter(({ long }) => long !== '--config')) {
      const key = option.long?.slice(2) ?? '';
      const others = Object.fromEntries(Object.entries(place).filter(([name]) => name !== key));
      for (const [written, meant] of samplesOf(option)) {
        const variable = `KEYCHAINDB_${key.toUpperCase().replaceAll('-', '_')}`;
        process.env[variable] = String(written);
        const ofVariable = await valuesOf('server', others).finally(
          () => delete process.env[variable],
        );
        const content = { ...others, [key]: written };
        const all = [
          await valuesOf('server', others, [`--${key}=${written}`]),
          ofVariable,
          await valuesOf('server', stringify(content), [], '.yaml'),
          await valuesOf('server', content),
        ];
        t.strictSame(
          all.map((values) => values[option.attributeName()]),
          all.map(() => meant),
          `${key}: ${written}`,
        );
      }
    }
  },
);

t.test('a key that there is not is refused, with the one that was meant', async (t) => {
  await t.rejects(
    valuesOf('node', { ...node, 'hartbeat-ms': 70 }),
    /did you mean "heartbeat-ms"\?/,
  );
  await t.rejects(
    valuesOf('node', { ...node, colour: 'red' }),
    /colour: unknown setting: known are id/,
  );
  await t.rejects(valuesOf('get', { listen: '127.0.0.1:1' }, ['key']), refusal('BAD_REQUEST'));
});

t.test('what a flag would not take a file may not say', async (t) => {
  await t.rejects(valuesOf('node', { ...node, 'heartbeat-ms': 'often' }), /a duration is wanted/);
  await t.rejects(valuesOf('node', { ...node, listen: 'nowhere' }), /HOST:PORT/);
  await t.rejects(
    valuesOf('node', { ...node, join: 'maybe' }),
    /true, false, 1, 0, yes, no, on or off/,
  );
  await t.rejects(
    valuesOf('node', { ...node, id: { name: 'n1' } }),
    /id: it is not a string or a number or a list/,
  );
  await t.rejects(valuesOf('get', { output: 'xml' }, ['key']), /one of table, json/);
  await t.rejects(valuesOf('node', '{"id": '), /is not JSON: value expected at line 1, column 8/);
  await t.rejects(valuesOf('node', '[]'), /it must have keys with values/);
  await t.rejects(valuesOf('node', '\n'), /config file .*: it is empty/);
});

t.test('switches take their words, and a file may be YAML or have a byte order mark', async (t) => {
  const words = { Yes: true, '1': true, FALSE: false, no: false };
  for (const [join, value] of Object.entries(words)) {
    t.equal((await valuesOf('node', { ...node, join }))['join'], value, join);
  }
  const yaml = `# n1\r\nid: 007\nlisten: 127.0.0.1:1\ndata-dir: d\njoin: yes\nheartbeat-ms: 70\ncoordinators:\n- a:3\n- b:4\n`;
  for (const ending of ['.yaml', '.conf']) {
    const { id, join, heartbeatMs, coordinators } = await valuesOf('node', yaml, [], ending);
    t.strictSame([id, join, heartbeatMs, coordinators], ['007', true, 70, ['a:3', 'b:4']]);
  }
  await t.rejects(valuesOf('node', 'id: a\nid: b', [], '.yml'), /unique at line 2, column 1$/);
  await t.rejects(valuesOf('node', 'id:', [], '.yml'), /id: it is empty/);
  await t.rejects(valuesOf('node', '{"id":"a","id":"b"}'), /id: it is given twice/);
  t.match(await valuesOf('ls', '\ufeff{"timeout":"9s"}'), { timeout: 9_000 });
  await t.rejects(valuesOf('get', { timeout: 5 }, ['a']), /5ms or 5s/);
});

t.test('a file that is not there ends the program with 2', async (t) => {
  const { status, stderr } = spawnSync(
    process.execPath,
    [main, 'status', '--config', '/nowhere.json'],
    {
      encoding: 'utf8',
    },
  );
  t.equal(status, 2);
  t.match(stderr, /BAD_REQUEST: the config file \/nowhere.json can't be read/);
});

t.test('shells learn the verbs and flags', async (t) => {
  const scriptOf = (shell: string): string =>
    spawnSync(process.execPath, [main, 'completion', shell], { encoding: 'utf8' }).stdout;
  const asked = (words: readonly string[]): string => {
    const list = words.map((word) => `'${word}'`).join(' ');
    const script = `${scriptOf('bash')}\nCOMP_WORDS=(${list}); COMP_CWORD=$((\${#COMP_WORDS[@]} - 1)); _keychaindb; echo "\${COMPREPLY[*]}"`;
    return spawnSync('bash', ['--norc', '-c', script], { encoding: 'utf8' }).stdout.trim();
  };
  t.equal(asked(['keychaindb', 'sta']), 'status');
  t.equal(asked(['keychaindb', 'chain', 'ad']), 'add');
  t.equal(asked(['keychaindb', 'node', '--heart']), '--heartbeat-ms');
  t.equal(asked(['keychaindb', 'get', 'key', '--nod']), '--node');
  t.match(scriptOf('zsh'), /bashcompinit/);
  t.match(scriptOf('fish'), /complete -c keychaindb .* -a status/);
  t.equal(spawnSync(process.execPath, [main, 'completion', 'tcsh']).status, 2);
});
