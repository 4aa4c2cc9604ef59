import { randomBytes } from 'node:crypto';
import t from 'tap';
import { noBytes } from '../../../src/base/bytes.js';
import { Operation } from '../../../src/gen/keychaindb/v1/kv.js';
import { askedOf } from '../../../src/model/operations/lookup.js';
import { Secrets } from '../../../src/proxy/login/secrets.js';
import { SeededRandom } from '../../../tools/lab/base/seeded-random.js';
import { ManualClock } from '../../support/manual-clock.js';

/** Sends rounds of simultaneous logins. Returns how many keys scrypt has made for them. */
async function keysFor(rounds: string[][], saltOf = () => Buffer.alloc(16)): Promise<number> {
  const keys = new Set<Uint8Array>();
  const secrets = new Secrets({
    clock: new ManualClock(),
    random: new SeededRandom(1),
    audit: undefined,
    ask: async ({ id, operation }) => {
      if (operation?.$case === 'login') keys.add(operation.value.key);
      const salt = { salt: saltOf(), cost: 16, blockSize: 1, parallel: 1 };
      return { id, result: { $case: operation?.$case, value: { salt } } } as never;
    },
  });
  const login = (password: string) => {
    const operation = askedOf('login', { user: 'app', password, key: noBytes, local: false });
    return secrets.run({ ...Operation.decode(noBytes), operation }, 5_000);
  };
  for (const passwords of rounds) await Promise.all(passwords.map(login));
  return keys.size;
}

t.test('only simultaneous logins with one password and salt share a key', async (t) => {
  t.equal(await keysFor([Array(30).fill('right')]), 1);
  t.equal(await keysFor([['right', 'wrong', 'right']]), 2);
  t.equal(await keysFor([['right'], ['right']]), 2, 'no password is kept');
  t.equal(await keysFor([['right', 'right']], () => randomBytes(16)), 2);
});
