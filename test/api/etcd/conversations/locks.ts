import type { Fields } from '../../../../tools/lab/etcd-api/client.js';
import {
  begin,
  type Case,
  call,
  end,
  get,
  grant,
  halfClose,
  open,
  put,
  read,
  type Step,
  send,
  watch,
} from './steps.js';

const lock = (lease: string): Step => call('Lock', { name: 'l', lease });
const campaign = (lease: string, value: string): Step =>
  call('Campaign', { name: 'e', lease, value });
/** Shows the keys of the name once they have changed: a call that waits has taken its place by then. */
const places = (name: string): readonly Step[] => [
  open('places', 'Watch'),
  watch('places', { key: `${name}/`, range_end: `${name}0` }),
  read('places'),
];
const leader = (rev: string, more?: Fields): Fields => ({
  leader: { name: 'e', key: 'e/7', rev, lease: '7' },
  ...more,
});

export const locks: readonly Case[] = [
  {
    title: 'lock: the older key holds it',
    steps: [
      ...[grant('7', '60'), grant('8', '60'), lock('7'), lock('7'), ...places('l')],
      begin('second', 'Lock', { name: 'l', lease: '8' }),
      read('places'),
      call('Unlock', { key: 'l/7' }),
      end('second'),
      get('l/', { range_end: 'l0' }),
    ],
  },
  {
    title: 'lock: leases that are unknown, that end, and that nobody named',
    steps: [
      ...[lock('6'), grant('7', '60'), grant('-8', '60'), lock('7'), ...places('l')],
      begin('second', 'Lock', { name: 'l', lease: '-8' }),
      read('places'),
      call('LeaseRevoke', { ID: '-8' }),
      call('LeaseRevoke', { ID: '7' }),
      end('second'),
      call('Lock', { name: 'm' }, ['header']),
      call('Unlock', {}),
      call('Unlock', { key: 'absent' }),
    ],
  },
  {
    title: 'election: a leader, its value, and the next leader',
    steps: [
      ...[grant('7', '60'), grant('8', '60'), call('Leader', { name: 'e' })],
      ...[campaign('7', 'one'), campaign('7', 'one')],
      // etcd's header is older than the change of the value.
      call('Campaign', { name: 'e', lease: '7', value: 'two' }, ['leader']),
      ...places('e'),
      begin('second', 'Campaign', { name: 'e', lease: '8', value: 'three' }),
      read('places'),
      open('leaders', 'Observe'),
      ...[send('leaders', { name: 'e' }), halfClose('leaders'), read('leaders')],
      call('Proclaim', leader('R+1', { value: 'four' })),
      read('leaders'),
      call('Leader', { name: 'e' }),
      call('Resign', leader('R+1')),
      end('second'),
      read('leaders'),
      put('elsewhere', 'x'),
      call('Leader', { name: 'e' }),
    ],
  },
  {
    title: 'election: calls without a place, and with one that is gone',
    steps: [
      ...[grant('7', '60'), campaign('6', 'one'), campaign('7', 'one')],
      ...[call('Proclaim', {}), call('Proclaim', { leader: {} })],
      ...[call('Resign', {}), call('Resign', { leader: {} })],
      ...[call('Proclaim', leader('R')), call('Resign', leader('R'))],
      ...[call('Resign', leader('R+1')), call('Resign', leader('R+1'))],
      ...[call('Proclaim', leader('R+1')), call('Leader', { name: 'e' })],
    ],
  },
];
