import t from 'tap';
import { panelState, unanswered } from '../../src/console/model/panel-state.js';
import { noAnswer, Refusal } from '../../src/console/model/refusal.js';

const answered = { answer: [], answeredAt: 5, error: undefined, isWaiting: false };
const outage = new Refusal(504, 'DEADLINE', 'late');
const silence = new Refusal(0, noAnswer, 'silent');

t.test('a panel is loading, current, stale or failed', async (t) => {
  t.same(panelState(unanswered, { cause: silence, since: 3 }), { name: 'loading' });
  t.same(panelState({ ...answered, isWaiting: true }, undefined), { name: 'loading' });
  t.same(panelState(answered, undefined), { name: 'current' });
  t.same(panelState(answered, { cause: silence, since: 3 }), {
    name: 'stale',
    since: 3,
    cause: silence,
  });
  t.same(panelState({ ...unanswered, error: outage }, undefined), {
    name: 'failed',
    cause: outage,
  });
});

t.test('only a final refusal takes an answer away', async (t) => {
  const errors = [
    outage,
    new Refusal(401, 'TOKEN_EXPIRED', ''),
    new Refusal(404, 'LEASE_NOT_FOUND', ''),
  ];
  t.same(
    errors.map((error) => panelState({ ...answered, error }, undefined).name),
    ['stale', 'stale', 'failed'],
  );
});
