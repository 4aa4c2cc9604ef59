import t from 'tap';
import { noBytes } from '../../../src/base/bytes.js';
import { systemClock } from '../../../src/base/clock.js';
import { KeychainError } from '../../../src/base/errors.js';
import { systemRandom } from '../../../src/base/random.js';
import type { Operation, OperationResult } from '../../../src/gen/keychaindb/v1/kv.js';
import { keyOf } from '../../../src/model/auth/password.js';
import { askedOf } from '../../../src/model/operations/lookup.js';
import { Secrets } from '../../../src/proxy/login/secrets.js';
import { errorResult } from '../../../src/rpc/streams/operation-error.js';

/** Logs in at a node whose password `secret` gets a new salt just after the proxy has read the old one. */
async function logIn(password: string) {
  const saltOf = (fill: number) => ({
    salt: Buffer.alloc(16, fill),
    cost: 1_024,
    blockSize: 1,
    parallel: 1,
  });
  let [salt, tries] = [saltOf(1), 0];
  const ask = async ({ id, operation }: Operation): Promise<OperationResult> => {
    const told = salt;
    salt = saltOf(2);
    if (operation?.$case !== 'login')
      return { id, result: { $case: 'getSalt', value: { salt: told } } } as never;
    tries += 1;
    return Buffer.from(await keyOf('secret', salt)).equals(operation.value.key)
      ? ({ id, result: { $case: 'login', value: { token: 'token' } } } as never)
      : errorResult(id, new KeychainError('LOGIN_FAILED', 'wrong user or password'));
  };
  const secrets = new Secrets({ clock: systemClock, random: systemRandom, audit: undefined, ask });
  const operation = askedOf('login', { user: 'ann', password, key: noBytes, local: false });
  const { result } = await secrets.run({ id: 1, timeoutMs: 0, trace: noBytes, operation }, 30_000);
  return { outcome: result?.$case, tries };
}

t.test('a login succeeds while the same password is set again', async (t) => {
  t.same(await logIn('secret'), { outcome: 'login', tries: 2 });
});

t.test('a wrong password is tried once for each salt', async (t) => {
  t.same(await logIn('guess'), { outcome: 'error', tries: 2 });
});
