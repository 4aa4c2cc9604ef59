import t from 'tap';
import { type ListFlags, placementOf } from '../../src/server/placement.js';

const list = new Map([
  ['s1', 'a:1'],
  ['s2', 'b:1'],
]);
const place = (flags: Partial<ListFlags>) =>
  placementOf({ id: 's1', peerListen: '0.0.0.0:1', ...flags });

t.test('every spelling of a list means the same', async (t) => {
  const listed = place({ cluster: list });
  t.strictSame(listed, {
    cluster: { servers: list, mayFound: true },
    peers: { listen: '0.0.0.0:1', advertise: 'a:1', isDefault: false },
  });
  t.strictSame(place({ initialCluster: list }), listed);
  t.strictSame(place({ initialCluster: list, initialClusterState: 'new' }), listed);
  t.equal(place({ initialCluster: list, initialClusterState: 'existing' }).cluster.mayFound, false);
  t.throws(() => place({ cluster: list, initialCluster: list }), /leave one of them out/);
});

t.test('a flag moves a server, and a default never does', async (t) => {
  t.match(place({ cluster: list, advertise: 'c:1' }).peers, { advertise: 'c:1', isDefault: false });
  t.match(place({ id: 'r1', cluster: list, peerListen: 'r:1' }).peers, { isDefault: false });
  t.match(place({ advertise: 'c:1' }).peers, { advertise: 'c:1', isDefault: false });
  t.match(place({ peerListen: 'a:1' }).peers, { advertise: 'a:1', isDefault: true });
  for (const flags of [{}, { initialCluster: new Map([['s1', '0.0.0.0:1']]) }])
    t.match(place(flags).peers, { advertise: 'localhost:1', isDefault: true });
  t.throws(() => place({ id: 'r1', cluster: list }), /needs --advertise/);
});

t.test('only a server that no other machine can know founds without listening first', async (t) => {
  const peerListen = '127.0.0.1:1';
  t.equal(place({ peerListen }).cluster.isPrivate, true);
  t.notOk(place({}).cluster.isPrivate);
  t.notOk(place({ peerListen, initialCluster: new Map([['s1', peerListen]]) }).cluster.isPrivate);
});
