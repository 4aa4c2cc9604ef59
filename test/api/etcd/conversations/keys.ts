import { type Case, call, compact, del, get, grant, put } from './steps.js';

const three = [put('a', '1'), put('b', '2'), put('c', '3')];

export const revisions: readonly Case[] = [
  {
    title: 'revision: each put raises it by one, also with the same value',
    steps: [put('a', '1'), put('a', '2'), get('a'), put('a', '2'), get('a')],
  },
  { title: 'revision: deleting an absent key leaves it as it is', steps: [del('x'), get('x')] },
  {
    title: 'revision: a deleted key begins again with version 1',
    steps: [put('a', '1'), del('a'), put('a', '2'), get('a')],
  },
];

export const ranges: readonly Case[] = [
  {
    title: 'range: ends of a range',
    steps: [
      ...three,
      get('a', { range_end: 'c' }),
      get('b', { range_end: '\0' }),
      get('\0', { range_end: '\0' }),
      get('c', { range_end: 'a' }),
      get('a', { range_end: 'a' }),
      get(''),
    ],
  },
  {
    title: 'range: limit, more and count',
    steps: [
      ...three,
      get('a', { range_end: 'd', limit: '2' }),
      get('a', { range_end: 'd', limit: '3' }),
      get('a', { range_end: 'd', limit: '-1' }),
      get('a', { range_end: 'd', count_only: true }),
      get('a', { range_end: 'd', count_only: true, limit: '1' }),
      get('a', { range_end: 'd', keys_only: true }),
    ],
  },
  {
    title: 'range: every order by every field',
    steps: [
      put('a', '3'),
      put('b', '1'),
      put('c', '2'),
      put('a', '2'),
      ...['KEY', 'VERSION', 'CREATE', 'MOD', 'VALUE'].flatMap((sort_target) =>
        ['NONE', 'ASCEND', 'DESCEND'].map((sort_order) =>
          get('a', { range_end: 'd', sort_target, sort_order, keys_only: true, limit: '2' }),
        ),
      ),
    ],
  },
  {
    title: 'range: past and future revisions',
    steps: [
      put('a', '1'),
      put('a', '2'),
      del('a'),
      put('b', '1'),
      get('a', { revision: 'R+1' }),
      get('a', { revision: 'R+3' }),
      get('a', { revision: 'R+4' }),
      get('a', { revision: 'R+5' }),
      get('a', { revision: '-5' }),
      get('a', { range_end: 'c', revision: 'R+2', count_only: true }),
    ],
  },
];

export const writes: readonly Case[] = [
  {
    title: 'put: prev_kv, ignore_value and ignore_lease',
    steps: [
      put('a', '1', { prev_kv: true }),
      put('a', '2', { prev_kv: true }),
      put('a', '', { ignore_value: true, prev_kv: true }),
      get('a'),
      put('a', 'x', { ignore_value: true }),
      put('n', '', { ignore_value: true }),
      put('n', 'v', { ignore_lease: true }),
      grant('71', '60'),
      put('a', '3', { lease: '71' }),
      put('a', '4', { ignore_lease: true }),
      get('a'),
      put('a', '5', { ignore_lease: true, lease: '71' }),
      put('a', '6'),
      get('a'),
      call('LeaseTimeToLive', { ID: '71', keys: true }, ['header', 'ID', 'grantedTTL', 'keys']),
    ],
  },
  {
    title: 'put: an empty key, an unknown lease, values over the limits',
    steps: [
      put('', '1'),
      put('a', '1', { lease: '5' }),
      put('a', 'x'.repeat(1536 * 1024)),
      put('a', 'x'.repeat(2300 * 1024)),
      get('a'),
    ],
  },
  {
    title: 'delete: an empty key, from a key on, everything',
    steps: [
      del(''),
      ...three,
      del('b', { range_end: '\0', prev_kv: true }),
      del('\0', { range_end: '\0' }),
    ],
  },
  {
    title: 'compact: revisions that stay readable',
    steps: [
      put('a', '1'),
      put('a', '2'),
      put('a', '3'),
      compact('R+2'),
      get('a', { revision: 'R+1' }),
      get('a', { revision: 'R+2' }),
      get('a'),
      compact('R+2'),
      compact('R+1'),
      compact('R+9'),
      compact('0'),
      compact('-1'),
      compact('R+3', { physical: true }),
      get('a', { revision: 'R+3' }),
    ],
  },
];
