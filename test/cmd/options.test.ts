import { homedir } from 'node:os';
import { join } from 'node:path';
import type { Command, OptionValues } from 'commander';
import * as fc from 'fast-check';
import t from 'tap';
import { commandAt } from '../../src/cmd/flags/command.js';
import { applyConfigFile } from '../../src/cmd/flags/config-file.js';
import {
  hostPort,
  hostPorts,
  initialCluster,
  millisecondsOf,
  size,
  switchValue,
} from '../../src/cmd/flags/parsers.js';
import { tlsFilesOf } from '../../src/cmd/flags/tls-flags.js';
import { program } from '../../src/cmd/program.js';
import { clientTls } from '../../src/cmd/verbs/client-command.js';
import { testDir } from '../support/test-dir.js';
import '../support/seed.js';

/* fast-check prints the seed of a failure. */

/** The flags and operands that a command line gives its command. The command does not run. */
function parsed(line: string, variables: Record<string, string> = {}): OptionValues {
  let found: OptionValues = {};
  const stderr: string[] = [];
  const disarm = (command: Command): void => {
    command.configureOutput({ writeErr: (text) => stderr.push(text) });
    command.commands.forEach(disarm);
    if (command.commands.length > 0) return;
    command.action(() => {
      found = { ...command.opts(), args: command.args, stderr };
    });
  };
  const root = program();
  disarm(root);
  Object.assign(process.env, variables);
  try {
    root.parse(line.split(' '), { from: 'user' });
  } finally {
    for (const name of Object.keys(variables)) delete process.env[name];
  }
  return found;
}

const server = 'server --id s --listen h:1 --peer-listen h:2 --data-dir d';

t.test('a duration is the sum of its terms', async (t) => {
  const units = { d: 86_400_000, h: 3_600_000, m: 60_000, s: 1_000, ms: 1 };
  const terms = fc.array(fc.tuple(fc.nat(9_999), fc.constantFrom(...Object.entries(units))), {
    minLength: 1,
  });
  const property = fc.property(terms, fc.constantFrom('', ' '), (terms, gap) => {
    const text = terms.map(([count, [unit]]) => `${count}${unit}`).join(gap);
    return millisecondsOf(text) === terms.reduce((sum, [count, [, ms]]) => sum + count * ms, 0);
  });
  t.doesNotThrow(() => fc.assert(property));
  t.same(['1.1h', '5min', '1H', '250'].map(millisecondsOf), [3_960_000, 300_000, 3_600_000, 250]);
  for (const text of ['', '1,5h', '1h30', '-5s', '1M', '5x', '1h5x', 'h', '1:30', '1 2s']) {
    t.throws(() => millisecondsOf(text), /a duration is wanted/, text);
  }
});

t.test('a bare number is milliseconds, unless another unit is likely', async (t) => {
  t.throws(() => parsed(`${server} --history-age 1`), /1ms or 1s\?/);
  t.throws(() => parsed('lock a --ttl 999'), /999ms or 999s\?/);
  t.throws(() => parsed('get a', { KEYCHAINDB_TIMEOUT: '99' }), /99ms or 99s\?/);
  t.match(parsed('lock a --ttl 1s --timeout 100 --wait 0s'), {
    ttl: 1_000,
    timeout: 100,
    wait: 0,
  });
  t.match(parsed(`${server} --history-age 7d --heartbeat-ms 5 --election-ms 2s`), {
    historyAge: 604_800_000,
    heartbeatMs: 5,
    electionMs: 2_000,
  });
});

t.test('a size counts in powers of 1000, or with an i of 1024', async (t) => {
  const bytes = size(0, Number.MAX_SAFE_INTEGER);
  const units = { '': 1, B: 1, kB: 1e3, MB: 1e6, gb: 1e9, KiB: 2 ** 10, Mi: 2 ** 20, TiB: 2 ** 40 };
  const property = fc.property(
    fc.nat(4_000),
    fc.constantFrom(...Object.entries(units)),
    (count, [unit, factor]) => bytes(`${count}${unit}`) === count * factor,
  );
  t.doesNotThrow(() => fc.assert(property));
  t.equal(bytes('1.5 GiB'), 1_610_612_736);
  t.throws(() => bytes('64m'), /64MB or 64MiB\?/);
  for (const text of ['', '1,5MB', '-1', '1.5', 'MB', '1XB']) t.throws(() => bytes(text), text);
  t.match(parsed(`${server} --value-bytes-max 2MiB`), { valueBytesMax: 2_097_152 });
});

t.test('an address means the same with a scheme, a slash and spaces', async (t) => {
  const host = fc.oneof(
    fc.domain(),
    fc.ipV4(),
    fc.ipV6().map((ip) => `[${ip}]`),
  );
  const address = fc.tuple(host, fc.nat(65_535)).map((parts) => parts.join(':'));
  const property = fc.property(
    fc.array(address, { minLength: 1 }),
    fc.constantFrom('', 'http://', 'https://', 'HTTPS://'),
    fc.constantFrom('', '/'),
    fc.constantFrom(',', ', ', ' , '),
    (addresses, scheme, slash, comma) => {
      const text = addresses.map((each) => scheme + each + slash).join(comma);
      return hostPorts(text).join() === addresses.join();
    },
  );
  t.doesNotThrow(() => fc.assert(property));
  t.equal(hostPort('https://db.example'), 'db.example:443');
  t.same([...initialCluster('a=http://h:1/, b=h:2')].flat(), ['a', 'h:1', 'b', 'h:2']);
  for (const text of ['', 'h', ':1', 'h:65536', 'h:1/v1', 'ftp://h:1', 'http://u:p@h:1']) {
    t.throws(() => hostPorts(text), /HOST:PORT is wanted/, text);
  }
  t.throws(() => hostPorts('http://a:1,https://b:1'), /cannot be mixed/);
});

t.test('https:// means TLS', async (t) => {
  t.ok(clientTls(parsed('get a --endpoints https://h:1')));
  t.ok(clientTls(parsed('get a', { KEYCHAINDB_ENDPOINTS: 'https://h:1' })));
  t.notOk(clientTls(parsed('get a --endpoints h:1', { KEYCHAINDB_ENDPOINTS: 'https://h:1' })));
  t.ok(clientTls(parsed('get a --endpoints https://h:1 --endpoints h:2')));
  t.throws(() => parsed('get a --endpoints https://h:1 --endpoints http://h:2'), /cannot be mixed/);
  t.throws(
    () => tlsFilesOf(parsed(`${server} --cluster a=https://h:3`)),
    /--cluster needs --cert-file/,
  );
  t.throws(() => tlsFilesOf(parsed(`${server} --listen https://h:3`)), /needs --cert-file/);
  t.ok(tlsFilesOf(parsed(`${server} --listen https://h:3 --cert-file c --key-file k`)).clients);
});

t.test('a switch takes its words in any case, and nothing else', async (t) => {
  const words = {
    true: true,
    yes: true,
    on: true,
    1: true,
    false: false,
    no: false,
    off: false,
    0: false,
  };
  const spelled = fc
    .constantFrom(...Object.entries(words))
    .chain(([word, isOn]) => fc.tuple(fc.mixedCase(fc.constant(word)), fc.constant(isOn)));
  const property = fc.property(
    spelled,
    ([word, isOn]) =>
      switchValue(word) === isOn &&
      parsed(server, { KEYCHAINDB_ACCEPT_PLAIN: word })['acceptPlain'] === isOn &&
      parsed(`get --local=${word} a`, { KEYCHAINDB_LOCAL: 'true' })['local'] === isOn &&
      parsed('demo', { KEYCHAINDB_NO_USERS: word })['users'] === !isOn,
  );
  t.doesNotThrow(() => fc.assert(property, { numRuns: 20 }));
  t.throws(() => parsed('get a --local=maybe'), /--local=maybe is invalid. true, false/);
  t.throws(() => parsed(server, { KEYCHAINDB_INSECURE: '2' }), /KEYCHAINDB_INSECURE=2 is invalid/);
  t.same(parsed(server, { KEYCHAINDB_INSECURE: '' }), parsed(server), 'an empty variable is unset');
  t.same(parsed('demo', { KEYCHAINDB_NO_USERS: ' ' }), parsed('demo'));
  t.equal(parsed('get a --local=no --local')['local'], true);
  t.match(parsed('get --user --local=no a'), { user: /^--local=no$/, args: ['a'] });
  t.same(parsed('get -- --local=no')['args'], ['--local=no']);
});

t.test('the variables of a server or a connection select no data', async (t) => {
  const variables = { KEYCHAINDB_ID: 's1', KEYCHAINDB_KEY: 'app.key', KEYCHAINDB_PREFIX: 'app/' };
  t.equal(parsed('lease grant 60', variables)['id'], undefined);
  t.equal(parsed('log dump d', variables)['key'], undefined);
  t.strictSame(parsed('export', variables)['prefix'], ['app/']);
  for (const line of ['get a', 'watch a', 'role grant r read a']) {
    t.equal(parsed(line, variables)['prefix'], false, line);
  }
});

t.test('a duration without a unit is refused if it could mean seconds', async (t) => {
  t.throws(() => parsed(`${server} --history-age 3600`), /3600ms or 3600s\? Add a unit/);
  t.throws(() => parsed(server, { KEYCHAINDB_COMPARE_INTERVAL: '600' }), /600ms or 600s/);
  for (const line of ['lock a --wait 30', 'put a b --ttl 18000'])
    t.throws(() => parsed(line), /Add a unit/, line);
  t.match(parsed('lock a --wait 0 --timeout 5000'), { wait: 0, timeout: 5_000 });
  t.match(parsed(`${server} --auth-token-ttl 300`), { authTokenTtl: 300_000 });
});

t.test('a command refuses a second value of a flag, and a server takes the last one', async (t) => {
  for (const line of ['undo a --to-revision 1 --to-revision=2', 'log dump d --epoch 1 --epoch 2'])
    t.throws(() => parsed(line), /is given twice/, line);
  t.match(parsed('get a --timeout 1s --timeout 2s'), { timeout: 2_000 });
  t.match(parsed(`${server} --id other`), { id: 'other' });
});

t.test('the mentions of a list with commas add up, and replace its variable', async (t) => {
  const { endpoints } = parsed('get a --endpoints a:1,b:1 --endpoints=c:1 --endpoints c:1', {
    KEYCHAINDB_ENDPOINTS: 'd:1',
  });
  t.strictSame(endpoints, ['a:1', 'b:1', 'c:1']);
  t.strictSame(parsed('import --from-etcd a:1 --from-etcd b:1')['fromEtcd'], ['a:1', 'b:1']);
  t.strictSame(parsed('chain recover a --lose b --lose c')['lose'], ['b', 'c']);
  t.throws(() => parsed('get a --config a.json --config b.json'), /is given twice/);
});

t.test('the shell forgets the flags of its last line', async (t) => {
  const get = commandAt(program(), ['get']).found.action(() => undefined);
  for (const revision of [5, 6]) {
    get.parse(['a', `--revision=${revision}`, `--endpoints=h:${revision}`], { from: 'user' });
    t.strictSame([get.opts()['revision'], get.opts()['endpoints']], [revision, [`h:${revision}`]]);
  }
});

t.test('the values of a flag that selects add up, and replace those of its variable', async (t) => {
  const dump = parsed('log dump d --by ann --by bob --type put,txn --type delete');
  t.strictSame(
    [dump['by'], dump['type']],
    [
      ['ann', 'bob'],
      ['put', 'txn', 'delete'],
    ],
  );
  const variable = { KEYCHAINDB_PREFIX: 'c,d' };
  t.strictSame(parsed('export --prefix a --prefix=b', variable)['prefix'], ['a', 'b']);
  t.strictSame(parsed('export', variable)['prefix'], ['c,d']);
  t.equal(parsed('undo a', variable)['prefix'], undefined);
  t.throws(() => parsed('undo --namespace shop,web'), /one namespace is wanted/);
});

t.test('a path may begin with ~/, unless a release has made a folder of that name', async (t) => {
  const cwd = process.cwd();
  process.chdir(testDir(t, { '~': { old: {} } }));
  try {
    t.match(parsed(`${server} --data-dir=~/new`, { KEYCHAINDB_CERT_FILE: '~/s.crt' }), {
      dataDir: join(homedir(), 'new'),
      certFile: join(homedir(), 's.crt'),
    });
    const old = parsed(`${server} --data-dir=~/old`);
    t.equal(old['dataDir'], '~/old');
    t.match(old['flagWarnings'], [/^--data-dir ~\/old is not expanded, because .* exists/]);
    for (const path of ['s3://b/~', './~/new', '~backups', '$1'])
      t.equal(parsed(`${server} --archive ${path}`)['archive'], path);
    for (const path of ['~ann/data', '$HOME/data', `$\{HOME}/data`])
      t.throws(() => parsed(`${server} --data-dir=${path}`), /only ~\/ is expanded/, path);
  } finally {
    process.chdir(cwd);
  }
});

t.test('a configuration file has the same paths and warnings, and may be at home', async (t) => {
  const home = testDir(t, { 's.yaml': 'archive: ~/backups\nhistory-age: 1h\n' });
  const { env } = process;
  const before = env['HOME'];
  t.teardown(() => {
    if (before === undefined) delete env['HOME'];
    else env['HOME'] = before;
  });
  env['HOME'] = home;
  const [root, words] = [program(), ['server', '--config=~/s.yaml']];
  await applyConfigFile(root, words);
  t.match(commandAt(root, words).found.opts(), {
    archive: join(home, 'backups'),
    historyAge: 3_600_000,
  });
  env['HOME'] = '';
  await t.rejects(applyConfigFile(program(), words), /no home directory: write the whole path/);
});
