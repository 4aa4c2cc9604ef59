import t from 'tap';
import { firstAuthor, undoCommand } from '../../src/console/model/undo-order.js';

t.test('an undo begins with the first author if it can spare anybody', async (t) => {
  const [bob, expiry] = [{ user: 'bob', address: '10.0.0.1' }, { reason: 'lease 7 expired' }];
  t.same(firstAuthor([expiry, bob, { address: '10.0.0.2' }]), ['bob']);
  t.same(firstAuthor([bob, undefined]), ['bob']);
  t.equal(firstAuthor([bob, { ...bob, address: '10.0.0.2' }, expiry]), undefined);
  t.equal(firstAuthor([undefined]), undefined);
});

t.test('the offered command names any key safely', async (t) => {
  const undo = {
    endpoint: 'http://a:1',
    named: [],
    by: undefined,
    onlyMissing: false,
    to: 3,
    asOf: 6,
  };
  t.equal(
    undoCommand({ ...undo, keys: { prefix: 'a b/' }, by: ['-x'] }),
    "keychaindb undo --endpoints http://a:1 --prefix 'a b/' --by=-x --to-revision 3 --as-of 6",
  );
  t.equal(
    undoCommand({ ...undo, keys: { prefix: '', changedAt: 4 }, named: [Uint8Array.of(255)] }),
    'keychaindb undo --endpoints http://a:1 --base64 --to-revision 3 --as-of 6 /w==',
  );
});
