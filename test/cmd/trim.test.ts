import t from 'tap';
import { KeychainError } from '../../src/base/errors.js';
import { removeAll } from '../../src/cmd/verbs/trim-verb.js';

const lost = new KeychainError('OUTCOME_UNKNOWN', 'no answer');

t.test('after a lost answer, trim goes on with the servers that are left', async (t) => {
  const left = new Set(['db-3', 'db-4']);
  const remove = async (id: string): Promise<void> => {
    t.ok(left.delete(id), id);
    throw lost;
  };
  await removeAll([...left], remove, async () => [...left]);
  t.equal(left.size, 0);
});

t.test('trim gives up at a refusal, and after five lost answers', async (t) => {
  const refused = new KeychainError('LAST_MAJORITY', 'no majority');
  for (const [error, wanted] of [
    [refused, 1],
    [lost, 5],
  ] as const) {
    let attempts = 0;
    const remove = async (): Promise<void> => {
      attempts += 1;
      throw error;
    };
    await t.rejects(
      removeAll(['db-3'], remove, async () => ['db-3']),
      { message: error.message },
    );
    t.equal(attempts, wanted);
  }
});

t.test('trim removes no server that has joined since the confirmation', async (t) => {
  const asked: string[] = [];
  const remove = async (id: string): Promise<void> => {
    if (asked.push(id) === 1) throw lost;
  };
  await removeAll(['db-3'], remove, async () => ['db-3', 'db-3-2', 'db-4']);
  t.same(asked, ['db-3', 'db-3']);
});
