import { type Case, compact, del, inTxn, open, put, read, send, txn, watch } from './steps.js';

const three = [put('a', '1'), put('b', '2'), put('c', '3')];
const many = <T>(count: number, make: (i: number) => T): T[] =>
  Array.from({ length: count }, (_, i) => make(i));

export const watches: readonly Case[] = [
  {
    title: 'watch: one message for each revision',
    steps: [
      open('w', 'Watch'),
      watch('w', { key: 'a', range_end: 'd' }),
      read('w'),
      put('a', '1'),
      txn([], [inTxn.put('b', '1'), inTxn.put('c', '1')]),
      del('a', { range_end: 'd' }),
      put('x', '1'),
      read('w'),
    ],
  },
  {
    title: 'watch: prev_kv',
    steps: [
      put('a', '1'),
      open('w', 'Watch'),
      watch('w', { key: 'a', prev_kv: true }),
      read('w'),
      put('a', '2'),
      del('a'),
      put('a', '3'),
      read('w'),
    ],
  },
  {
    title: 'watch: from a past revision',
    steps: [
      ...three,
      del('b'),
      open('w', 'Watch'),
      watch('w', { key: 'a', range_end: 'd', start_revision: 'R+2', prev_kv: true }),
      read('w'),
    ],
  },
  {
    title: 'watch: from below, at and far below the compacted revision',
    steps: [
      put('a', '1'),
      put('a', '2'),
      put('a', '3'),
      compact('R+2', { physical: true }),
      open('w', 'Watch'),
      watch('w', { key: 'a', start_revision: 'R+1' }),
      read('w'),
      watch('w', { key: 'a', start_revision: 'R+2' }),
      read('w'),
      watch('w', { key: 'a', start_revision: '-1' }),
      read('w'),
    ],
  },
  {
    title: 'watch: filters',
    steps: [
      open('w', 'Watch'),
      watch('w', { key: 'a', filters: ['NOPUT'] }),
      watch('w', { key: 'a', filters: ['NODELETE'] }),
      read('w'),
      put('a', '1'),
      del('a'),
      read('w'),
    ],
  },
  {
    title: 'watch: ids that the client or the server chooses, and cancellation',
    steps: [
      open('w', 'Watch'),
      watch('w', { key: 'a', watch_id: '5' }),
      watch('w', { key: 'a', watch_id: '5' }),
      watch('w', { key: 'a' }),
      watch('w', { key: 'a', watch_id: '1' }),
      watch('w', { key: 'a' }),
      read('w'),
      send('w', { cancel_request: { watch_id: '5' } }),
      send('w', { cancel_request: { watch_id: '50' } }),
      read('w'),
      watch('w', { key: 'a', watch_id: '5' }),
      read('w'),
    ],
  },
  {
    title: 'watch: progress on request',
    steps: [
      open('w', 'Watch'),
      send('w', { progress_request: {} }),
      read('w'),
      watch('w', { key: 'a' }),
      watch('w', { key: 'b' }),
      read('w'),
      put('x', '1'),
      send('w', { progress_request: {} }),
      read('w'),
      watch('w', { key: 'c', start_revision: 'R+50' }),
      read('w'),
      send('w', { progress_request: {} }),
      read('w'),
    ],
  },
  {
    title: 'watch: fragments of a large answer',
    steps: [
      ...many(4, (i) => put(`a${i}`, 'x'.repeat(700 * 1024))),
      open('w', 'Watch'),
      watch('w', { key: 'a', range_end: 'b', start_revision: 'R+1', fragment: true }),
      read('w'),
      watch('w', { key: 'a', range_end: 'b', start_revision: 'R+1' }),
      read('w'),
    ],
  },
];
