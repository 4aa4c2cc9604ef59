import t from 'tap';
import { MemberState } from '../../src/gen/keychaindb/v1/coordinator.js';
import { describeChange } from '../../src/telemetry/view-spans.js';
import { memberOf, viewOf } from '../support/views.js';

t.test('a change names each member by what it was', async (t) => {
  const before = viewOf(3, ['a', 'b']);
  const again = { ...memberOf('b', MemberState.WAITING), incarnation: 2 };
  const cases = [
    ['a new → SERVING, b new → SERVING', undefined, before],
    ['b SERVING → WAITING', before, { ...viewOf(4, ['a']), others: [again] }],
    ['b started again → WAITING', before, { ...viewOf(4, ['a', 'b']), others: [again] }],
    ['c new → WAITING', before, viewOf(4, ['a', 'b'], ['c'])],
    ['b removed', before, viewOf(4, ['a'])],
    ['order b → a', before, viewOf(4, ['b', 'a'])],
    ['new cluster', undefined, viewOf(0, [])],
    ['record level 4', { ...before, records: 3 }, { ...before, records: 4 }],
    ['the chain stays as it is', before, viewOf(4, ['a', 'b'])],
  ] as const;
  for (const [change, from, to] of cases) t.equal(describeChange(from, to), change);
});
