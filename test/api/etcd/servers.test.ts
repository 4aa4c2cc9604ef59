import t from 'tap';
import { defaultClientUrl, ServerDirectory } from '../../../src/api/etcd/servers.js';
import { Member, View } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { DescribeResponse } from '../../../src/gen/keychaindb/v1/server.js';

const empty = new Uint8Array(0);

function viewOf(incarnations: Readonly<Record<string, number>>): View {
  const members = Object.entries(incarnations).map(([id, incarnation]) => ({
    ...Member.decode(empty),
    id,
    incarnation,
  }));
  return { ...View.decode(empty), members };
}

t.test('the directory follows servers that start late, die, move and leave', async (t) => {
  const running = new Map([['s1', 'http://a:1']]);
  const directory = new ServerDirectory(async ({ id }) => {
    const url = running.get(id);
    if (url === undefined) throw new Error(`${id} is down`);
    return { ...DescribeResponse.decode(empty), clientUrls: [url] };
  });
  const urlsAfter = async (view: View): Promise<readonly (readonly string[])[]> => {
    await directory.refresh(view);
    return ['s1', 's2'].map((id) => directory.urlsOf(id));
  };
  t.same(await urlsAfter(viewOf({ s1: 1, s2: 1 })), [['http://a:1'], []]);
  running.set('s2', 'http://b:1').delete('s1');
  t.same(await urlsAfter(viewOf({ s1: 2, s2: 1 })), [['http://a:1'], ['http://b:1']]);
  running.set('s1', 'http://c:1');
  t.same(await urlsAfter(viewOf({ s1: 3 })), [['http://c:1'], []]);
});

t.test('a change of the view dials no server that has never run', async (t) => {
  const asked: string[] = [];
  const directory = new ServerDirectory(async ({ id }) => {
    asked.push(id);
    throw new Error(`${id} is down`);
  });
  directory.follow(viewOf({ s1: 1, s2: 0 }));
  t.same(asked, ['s1']);
});

t.test('the default URL never has a wildcard as its host', async (t) => {
  const peer = 's1.example:2380';
  t.equal(defaultClientUrl({ listen: '0.0.0.0:1', peer, hasTls: true }), 'https://s1.example:1');
  t.equal(defaultClientUrl({ listen: '[::]:1', peer, hasTls: false }), 'http://s1.example:1');
  t.equal(defaultClientUrl({ listen: '[::1]:1', peer, hasTls: false }), 'http://[::1]:1');
});
