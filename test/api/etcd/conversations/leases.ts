import { type Case, call, get, grant, halfClose, open, put, read, send, watch } from './steps.js';

export const leases: readonly Case[] = [
  {
    title: 'lease: ids and TTLs of a grant',
    steps: [
      call('LeaseGrant', { TTL: '30' }),
      grant('72', '30'),
      grant('72', '30'),
      grant('73', '0'),
      grant('74', '-3'),
      grant('75', '9000000001'),
      grant('-76', '60'),
    ],
  },
  {
    title: 'lease: a revocation deletes the keys in one revision',
    steps: [
      grant('72', '30'),
      put('a', '1', { lease: '72' }),
      put('b', '1', { lease: '72' }),
      call('LeaseTimeToLive', { ID: '72', keys: true }, ['header', 'ID', 'grantedTTL', 'keys']),
      open('w', 'Watch'),
      watch('w', { key: 'a', range_end: 'c', prev_kv: true }),
      read('w'),
      call('LeaseRevoke', { ID: '72' }),
      read('w'),
      get('a', { range_end: 'c' }),
      call('LeaseRevoke', { ID: '72' }),
      call('LeaseTimeToLive', { ID: '72' }),
      call('LeaseLeases', {}),
    ],
  },
  {
    title: 'lease: keepalives, also of an unknown lease',
    steps: [
      grant('72', '30'),
      open('k', 'LeaseKeepAlive'),
      send('k', { ID: '72' }),
      read('k'),
      send('k', { ID: '99' }),
      read('k'),
      halfClose('k'),
      read('k'),
    ],
  },
  {
    title: 'lease: a put without a lease takes the key off its lease',
    steps: [
      grant('72', '30'),
      put('a', '1', { lease: '72' }),
      put('a', '2'),
      call('LeaseRevoke', { ID: '72' }),
      get('a'),
    ],
  },
  {
    title: 'lease: its expiry deletes the keys, and watchers see it',
    steps: [
      grant('72', '2'),
      put('a', '1', { lease: '72' }),
      put('b', '1', { lease: '72' }),
      open('w', 'Watch'),
      watch('w', { key: 'a', range_end: 'c' }),
      read('w'),
      get('a', { range_end: 'c' }),
      put('a', '2', { lease: '72' }),
    ],
  },
];
