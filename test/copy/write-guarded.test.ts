import t from 'tap';
import { KeychainError, type Reason } from '../../src/base/errors.js';
import { writeGuarded } from '../../src/copy/write-guarded.js';
import { refusal } from '../support/refusal.js';

t.test('a batch that is too large is written in parts, and no step is lost', async (t) => {
  const sent: string[] = [];
  const transact = async (steps: readonly string[]): Promise<readonly string[]> => {
    if (steps.length > 2 || steps.includes('!'))
      throw new KeychainError('REQUEST_TOO_LARGE', `${steps}`);
    sent.push(steps.join(''));
    return steps.map((step) => step.toUpperCase());
  };
  t.same(await writeGuarded([...'abcde'], transact), [...'ABCDE']);
  t.same(sent.splice(0), ['ab', 'c', 'de']);
  await t.rejects(writeGuarded([...'ab!d'], transact), { message: /^!$/ });
  t.same(sent, ['ab']);
});

t.test('only a batch with an unknown outcome is sent again, three times at most', async (t) => {
  const attemptsAfter = async (reason: Reason): Promise<number> => {
    let attempts = 0;
    const transact = (): Promise<never> => {
      attempts += 1;
      return Promise.reject(new KeychainError(reason, ''));
    };
    await t.rejects(writeGuarded(['a', 'b'], transact), refusal(reason));
    return attempts;
  };
  t.same([await attemptsAfter('OUTCOME_UNKNOWN'), await attemptsAfter('NOT_PERMITTED')], [3, 1]);
});
