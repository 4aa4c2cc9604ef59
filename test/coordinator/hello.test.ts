import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { factsOf } from '../../src/coordinator/detector/detector.js';
import { judgeHello } from '../../src/coordinator/detector/hello.js';
import { isOfOtherDirectory } from '../../src/coordinator/detector/notices.js';
import { emptyDetector, onHeartbeat } from '../../src/coordinator/detector/state.js';
import { addFounders } from '../../src/coordinator/registry/membership.js';
import { restoredView } from '../../src/copy/backup/restore.js';
import type { HelloRequest } from '../../src/gen/keychaindb/v1/coordinator.js';
import { serverNamed } from '../../src/model/servers.js';
import { timing } from '../support/detector.js';
import { beatOf } from '../support/heartbeats.js';
import { refusal } from '../support/refusal.js';
import { registryOf, view } from '../support/views.js';
import { after, founded, groupOf, helloOf, removal } from './server-table.js';

/* S6 at the coordinator that a server asks. */

const usual = {
  registry: founded('a b c'),
  group: 'a b c',
  heard: ['a', 'b'],
  /** Milliseconds since the start of the coordinator. */
  now: 100_000,
  placed: undefined as ReadonlySet<string> | undefined,
};

function verdict(hello: HelloRequest, more: Partial<typeof usual> = {}) {
  const { registry, group, heard, now, placed } = { ...usual, ...more };
  const detector = emptyDetector(0);
  for (const id of heard) onHeartbeat(detector, beatOf(id, { memberId: id }), now);
  return judgeHello(factsOf(registry, detector, timing, now), groupOf(group), hello, placed);
}

t.test('a member is placed, and a new server must accept a connection first', async (t) => {
  t.same(verdict(helloOf('a')), { type: 'placed' });
  t.match(verdict(helloOf('d-1')), { type: 'admit', replaced: undefined, needsProbe: true });
});

t.test('a directory replaces a member that is silent, while another one serves', async (t) => {
  const hello = helloOf('c-1');
  t.match(verdict(hello), { type: 'admit', replaced: { id: 'c' }, needsProbe: false });
  t.throws(() => verdict(hello, { heard: ['a', 'c'] }), /another process runs as c/);
  t.throws(() => verdict(hello, { now: 1 }), refusal('NO_LEADER'));
  t.throws(() => verdict(hello, { heard: [] }), refusal('LAST_SERVING'));
  t.match(verdict({ ...hello, hasData: true }, { heard: [] }), { type: 'admit' });
});

t.test('a directory is renamed only when its former name is silent', async (t) => {
  t.match(verdict(helloOf('c', { name: 'x' })), { type: 'admit', replaced: undefined });
  t.throws(() => verdict(helloOf('b', { name: 'x' })), /another process runs as b/);
});

t.test('a retired directory hears of it only when its vote is gone', async (t) => {
  const replaced = after(usual.registry, helloOf('c-1'));
  const removed = after(usual.registry, removal('c'));
  const hello = helloOf('c', { hasData: true });
  t.throws(() => verdict(hello, { registry: replaced }), refusal('CHANGE_PENDING'));
  t.same(verdict(hello, { registry: replaced, group: 'a b' }), { type: 'retired' });
  t.throws(() => verdict(hello, { registry: removed, group: 'a b' }), refusal('MEMBER_REMOVED'));
});

t.test('K3: a closed cluster admits a directory only at a placed address', async (t) => {
  t.throws(() => verdict(helloOf('d-1'), { placed: new Set() }), /member add d d:1/);
  t.match(verdict(helloOf('d-1'), { placed: new Set(['d:1']) }), { type: 'admit' });
});

t.test('an upgraded server enters the table with its vote, once the level has risen', async (t) => {
  const at = (records: number) => ({
    registry: registryOf({ ...view(1, 'a b c'), ofServers: true, records }),
    group: 'a b c-2',
  });
  const hello = helloOf('c-2', { hasData: true });
  t.same(verdict(hello, at(5)), { type: 'placed' });
  t.match(verdict(hello, at(6)), { type: 'admit', command: { vote: 'c-2' }, replaced: undefined });
  t.match(verdict(helloOf('c-9'), at(5)), { replaced: { id: 'c-2' } }, 'a lost disk does not wait');
});

t.test('a restored directory may run as separate processes, which have no member id', async (t) => {
  const member = { id: 'a', address: 'a:1', storeId: noBytes, since: 0 };
  const restored = registryOf(restoredView(member, { clusterId: noBytes, restoredFrom: 'b' }));
  t.notOk(isOfOtherDirectory(restored, beatOf('a')));
  const [founding] = addFounders(restored, { founders: [member] }).events;
  t.equal(serverNamed(founding?.view, 'a')?.memberId, 'a', 'a server gets its id with its list');
});
