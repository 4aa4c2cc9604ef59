import t from 'tap';
import { compareKeys, comparePasswords } from '../../../src/copy/move/compare.js';
import type { MoveOptions } from '../../../src/copy/move/stores.js';

/** Each store is a text such as `a=1 b=2`. */
function compared(ours: string, etcd: string, most?: number): Promise<number> {
  const storeOf = (text: string) => ({
    keyCount: async () => text.split(' ').length,
    async *entries() {
      for (const [key = '', value = ''] of text.split(' ').map((pair) => pair.split('=')))
        yield { key: Buffer.from(key), value: Buffer.from(value) };
    },
  });
  const { signal } = new AbortController();
  const options = { ours: storeOf(ours), etcd: storeOf(etcd), signal, progress: () => undefined };
  return compareKeys(options as unknown as MoveOptions, 9, most);
}

t.test('a comparison names the first difference', async (t) => {
  t.equal(await compared('a=1 b=2', 'a=1 b=2'), 2);
  t.equal(await compared('a=1 b=2', 'a=1 b=3', 1), 1);
  await t.rejects(
    compared('a=1 b=2', 'a=1 b=3'),
    /revision 9, the stores differ in the value of "b"/,
  );
  await t.rejects(compared('a b c', 'a c'), /etcd lacks the key "b"/);
  await t.rejects(compared('a', 'a b'), /KeychainDB lacks the key "b"/);
});

t.test('a password that has changed in only one store stops a switch', async (t) => {
  const storeWith = (bcrypt: string | undefined, isReplaced = false) => ({
    passwordSalts: async () => new Map([['ann', { bcrypt, isReplaced }]]),
  });
  const compared = (ours: object, etcd: object) => comparePasswords({ ours, etcd } as never);
  t.same(await compared(storeWith('old'), storeWith('old')), []);
  await t.rejects(compared(storeWith('old'), storeWith('new')), /ann has changed only in etcd/);
  await t.rejects(compared(storeWith('old', true), storeWith('old')), /only in KeychainDB/);
  t.same(await compared(storeWith('old', true), storeWith('new')), ['ann']);
  t.same(await compared(storeWith(undefined, true), storeWith('new')), ['ann']);
});
