import t from 'tap';
import { Envelope } from '../../src/gen/keychaindb/v1/log.js';
import { viewOf, whatOf } from '../../tools/log/entry.js';

t.test('a row shows the parts of a field that is an entry id or a map', async (t) => {
  const rest = { committed: { generation: 2, index: 7 }, served: { a: 3 }, lostIds: ['b', 'c'] };
  const view = viewOf('coordinator', Envelope.decode(new Uint8Array()));
  t.equal(whatOf({ ...view, rest }), 'committed=generation:2,index:7 served=a:3 lostIds=b,c');
});
