import { type Case, compact, get, inTxn, is, put, txn } from './steps.js';

const three = [put('a', '1'), put('b', '2'), put('c', '3')];
const many = <T>(count: number, make: (i: number) => T): T[] =>
  Array.from({ length: count }, (_, i) => make(i));

export const transactions: readonly Case[] = [
  {
    title: 'txn: two puts share one revision',
    steps: [txn([], [inTxn.put('a', '1'), inTxn.put('b', '2')]), get('a', { range_end: 'c' })],
  },
  {
    title: 'txn: a read sees the writes before it, not those after it',
    steps: [put('a', '0'), txn([], [inTxn.get('a'), inTxn.put('a', '1'), inTxn.get('a')])],
  },
  {
    title: 'txn: a put after a deletion of the same key is refused',
    steps: [put('a', '0'), txn([], [inTxn.del('a'), inTxn.put('a', '1')])],
  },
  {
    title: 'txn: two puts of one key are refused, also in the branch that would not run',
    steps: [
      txn([], [inTxn.put('a', '1'), inTxn.put('a', '2')]),
      txn([], [inTxn.get('a')], [inTxn.put('a', '1'), inTxn.put('a', '2')]),
    ],
  },
  {
    title: 'txn: deletions may overlap',
    steps: [
      ...three,
      txn([], [inTxn.del('a'), inTxn.del('a', { range_end: 'd' })]),
      txn([], [inTxn.del('a')]),
    ],
  },
  {
    title: 'txn: conditions of a nested transaction see the state before the outer one',
    steps: [
      put('a', '0'),
      txn(
        [],
        [
          inTxn.put('a', '1'),
          inTxn.txn({
            compare: [is('a', 'VALUE', 'EQUAL', 'value', '0')],
            success: [inTxn.put('b', 'then')],
            failure: [inTxn.put('b', 'else')],
          }),
        ],
      ),
      get('a', { range_end: 'c' }),
    ],
  },
  {
    title: 'txn: without effect it leaves the revision as it is',
    steps: [
      txn([], [inTxn.del('x')]),
      txn([is('x', 'VERSION', 'GREATER', 'version', '0')], [inTxn.put('x', '1')], []),
      txn([], []),
    ],
  },
  {
    title: 'txn: a read of a future or compacted revision fails the whole transaction',
    steps: [
      put('a', '1'),
      put('a', '2'),
      txn([], [inTxn.get('a', { revision: 'R+1' })]),
      txn([], [inTxn.put('b', '1'), inTxn.get('a', { revision: 'R+3' })]),
      txn([], [inTxn.get('a', { revision: 'R+9' })]),
      compact('R+2'),
      txn([], [inTxn.put('b', '1'), inTxn.get('a', { revision: 'R+1' })]),
      get('b'),
    ],
  },
  {
    title: 'txn: a put with an unknown lease fails the whole transaction',
    steps: [txn([], [inTxn.put('a', '1'), inTxn.put('b', '1', { lease: '77' })]), get('a')],
  },
  {
    title: 'txn: the first operation that cannot be applied names the error',
    steps: [
      txn([], [inTxn.get('a', { revision: 'R+9' }), inTxn.put('b', '1', { lease: '77' })]),
      txn([], [inTxn.put('b', '1', { lease: '77' }), inTxn.get('a', { revision: 'R+9' })]),
      txn([], [inTxn.put('b', '', { ignore_value: true }), inTxn.get('a', { revision: 'R+9' })]),
    ],
  },
  {
    title: 'txn: 128 operations pass, 129 operations or conditions do not',
    steps: [
      txn(
        [],
        many(128, (i) => inTxn.put(`k${i}`, '')),
      ),
      txn(
        [],
        many(129, (i) => inTxn.put(`k${i}`, '')),
      ),
      txn(
        many(129, () => is('k', 'VERSION', 'EQUAL', 'version', '0')),
        [],
      ),
    ].map((step) => ({ ...step, shown: ['header', 'succeeded'] })),
  },
  {
    title: 'compare: a missing key counts as 0, and its value equals nothing',
    steps: [
      txn([is('x', 'VERSION', 'EQUAL', 'version', '0')], []),
      txn([is('x', 'CREATE', 'EQUAL', 'create_revision', '0')], []),
      txn([is('x', 'MOD', 'EQUAL', 'mod_revision', '0')], []),
      txn([is('x', 'LEASE', 'EQUAL', 'lease', '0')], []),
      txn([is('x', 'VALUE', 'EQUAL', 'value', '')], []),
      txn([is('x', 'VALUE', 'NOT_EQUAL', 'value', 'q')], []),
    ],
  },
  {
    title: 'compare: each field, each comparison',
    steps: [
      put('a', '5'),
      put('a', '6'),
      txn(
        [
          is('a', 'VALUE', 'EQUAL', 'value', '6'),
          is('a', 'VALUE', 'GREATER', 'value', '5'),
          is('a', 'VALUE', 'LESS', 'value', '7'),
          is('a', 'VALUE', 'NOT_EQUAL', 'value', '5'),
        ],
        [],
      ),
      txn(
        [
          is('a', 'VERSION', 'EQUAL', 'version', '2'),
          is('a', 'CREATE', 'EQUAL', 'create_revision', 'R+1'),
          is('a', 'MOD', 'EQUAL', 'mod_revision', 'R+2'),
        ],
        [],
      ),
      txn([is('a', 'MOD', 'LESS', 'mod_revision', 'R+2')], []),
    ],
  },
];
