import { spawnSync } from 'node:child_process';
import t from 'tap';
import { main } from '../../tools/lab/processes/cluster.js';
import { clientFor, startLab } from '../support/labs.js';

t.test('files as users save them mean what they say, or are refused by name', async (t) => {
  const lab = await startLab(t, { servers: 1 });
  const address = lab.of('proxy')[0]?.grpc ?? '';
  const client = clientFor(t, { endpoints: [address] });
  const utf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}\r\n`, 'utf16le');
  const put = (key: string): string => `"success":[{"put":{"key":"${key}","valueText":"2"}}]`;
  const noLeases = [null, '', '0'].map((lease, i) => ({ key: `n${i}`, value: '3', lease }));
  const ofGet = { key: 'eA==', value: 'MQ==', revision: '2', createRevision: '2', version: '1' };
  const cases: readonly (readonly [command: string, input: string | Buffer, error?: RegExp])[] = [
    ['import -', '\ufeff{"key":"bom","value":"Köln"}\r\n'],
    ['import -', utf16('{"key":"utf16","value":"Köln"}')],
    ['import -', noLeases.map((line) => JSON.stringify(line)).join('\n')],
    ['import -', Buffer.from('{"key":"müller","value":""}', 'latin1'), /line 1 is not valid UTF-8/],
    ['import -', JSON.stringify(ofGet), /line 1: .*`export`/],
    ['txn', utf16(`{${put('txn')}}`)],
    ['txn', '{"success":[{"deleteRange":{"key":"bom"}}]}', /deleteRange.key: unknown field/],
    ['txn', `{"compares":[],${put('bom')}}`, /compares: unknown field: did you mean "compare"/],
    ['txn', '{"success":[{"get":{"key":"a"}},]}', /stdin: .* at line 1, column 33$/m],
  ];
  for (const [command, input, error] of cases) {
    const words = [main, ...command.split(' '), '--endpoints', address];
    const { status, stderr } = spawnSync(process.execPath, words, { input, encoding: 'utf8' });
    t.equal(status, error === undefined ? 0 : 2, stderr);
    if (error !== undefined) t.match(stderr, error);
  }
  const stored: string[] = [];
  for await (const { key, value } of client.entries({ prefix: '' })) {
    stored.push(`${Buffer.from(key)}=${Buffer.from(value)}`);
  }
  t.same(stored, ['bom=Köln', 'n0=3', 'n1=3', 'n2=3', 'txn=2', 'utf16=Köln']);
});
