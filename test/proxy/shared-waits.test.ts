import t from 'tap';
import type { Operation, OperationResult } from '../../src/gen/keychaindb/v1/kv.js';
import { SharedWaits } from '../../src/proxy/shared-waits.js';
import { ManualClock, settled } from '../support/manual-clock.js';
import { getOf, gotResult, keyOf, refusedResult, wordOf } from '../support/operations.js';

/* R21: gets that wait for the newest revision, beside node a. */

function start(isAtHand = (_key: string) => true) {
  const clock = new ManualClock();
  const sent: { key: string; timeoutMs: number; answer(result: OperationResult): void }[] = [];
  const called: string[] = [];
  const answers = new Map<string, string>();
  const waits = new SharedWaits({
    clock,
    near: 'a',
    send: (operation: Operation) =>
      new Promise((answer) => {
        sent.push({ key: String(keyOf(operation)), timeoutMs: operation.timeoutMs, answer });
      }),
    readAfter: (operation, _edge, _beganAt, newest) => {
      const key = String(keyOf(operation));
      called.push(`${key} at ${newest}`);
      return isAtHand(key) ? gotResult(0, 'v') : undefined;
    },
  });
  const turn = async (gets: Record<string, number>) => {
    for (const [key, timeoutMs] of Object.entries(gets))
      void waits.add(getOf(key, '', timeoutMs), 'grpc').then((it) => answers.set(key, wordOf(it)));
    await clock.pass(0);
  };
  const answer = async (at: number, result: OperationResult) => {
    sent[at]?.answer(result);
    await settled();
  };
  return { clock, sent, called, answers, turn, answer, keys: () => sent.map(({ key }) => key) };
}

function servedBy(node: string, revision: number): OperationResult {
  const { id, result } = gotResult(0, 'v');
  return {
    id,
    result: { ...result, value: { ...result?.value, served: { node, revision } } },
  } as never;
}

t.test('of the gets of one turn only the most urgent one is sent', async (t) => {
  const { turn, answer, keys, called, answers } = start();
  await turn({ x: 900, y: 300, z: 0 });
  t.same([keys(), called, answers.size], [['y'], [], 0]);
  await answer(0, servedBy('a', 9));
  t.same([keys(), called, answers.size], [['y'], ['x at 9', 'z at 9'], 3]);
});

t.test('a get does not join a wait that has begun before its arrival', async (t) => {
  const { turn, answer, keys, answers } = start();
  await turn({ x: 0 });
  await turn({ y: 0 });
  await answer(0, servedBy('a', 9));
  t.same([keys(), [...answers.keys()]], [['x', 'y'], ['x']]);
});

t.test('an absent key names the revision, too', async (t) => {
  const { turn, answer, called, answers } = start();
  await turn({ x: 0, y: 0 });
  const value = { reason: 'KEY_NOT_FOUND', message: '', metadata: { node: 'a', revision: '7' } };
  await answer(0, { id: 0, result: { $case: 'error', value } });
  t.same(called, ['y at 7']);
  t.same(Object.fromEntries(answers), { x: 'KEY_NOT_FOUND', y: 'get 5' });
});

for (const [what, result] of Object.entries({
  'a refusal': refusedResult(0, 'STANDBY'),
  'the answer of another node': servedBy('b', 9),
  'a withheld value': { id: 0, withheldBytes: 9_000, result: undefined },
})) {
  t.test(`after ${what} each get is sent, with the time that it has left`, async (t) => {
    const { turn, answer, sent, called, clock } = start();
    await turn({ x: 300, y: 900 });
    await clock.pass(200);
    await answer(0, result);
    t.same(called, []);
    t.has(sent, [{ timeoutMs: 300 }, { key: 'y', timeoutMs: 700 }]);
  });
}

t.test('a get that the node no longer has at hand is sent', async (t) => {
  const { turn, answer, keys } = start((key) => key !== 'y');
  await turn({ x: 0, y: 0, z: 0 });
  await answer(0, servedBy('a', 9));
  t.same(keys(), ['x', 'y']);
});
