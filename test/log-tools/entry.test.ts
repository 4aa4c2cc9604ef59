import t from 'tap';
import { nobody, whatOf } from '../../tools/log/entry.js';

t.test('a row shows the parts of a field that is an entry id or a map', async (t) => {
  const rest = { committed: { generation: 2, index: 7 }, served: { a: 3 }, lostIds: ['b', 'c'] };
  t.equal(whatOf({ ...nobody, rest }), 'committed=generation:2,index:7 served=a:3 lostIds=b,c');
});
