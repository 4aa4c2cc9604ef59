import t from 'tap';
import { CoordinatorGroup } from '../../src/coordinator/group.js';
import { RegistryMachine } from '../../src/coordinator/registry-machine.js';
import type { RaftMember } from '../../src/raft/raft.js';
import { ManualClock } from '../support/manual-clock.js';

t.test('a hand-over that fails names the coordinator that did not take over', async (t) => {
  const status = { leader: 'c1', group: { members: [], removed: [] } };
  const change = async () => ({ type: 'refused', reason: 'TRANSFER_FAILED' });
  const group = new CoordinatorGroup({
    raft: { id: 'c1', status, change } as unknown as RaftMember,
    registry: new RegistryMachine(),
    clock: new ManualClock(),
    version: '',
    askStatus: () => Promise.reject(new Error('not asked here')),
  });
  const why = { '': 'no other coordinator took over', c2: 'c2 did not take over' };
  for (const [to, message] of Object.entries(why)) {
    const error = { reason: 'TRANSFER_FAILED', message: `${message} in time: the leader goes on` };
    await t.rejects(group.transfer(to, 100), error);
  }
});

t.test('a group takes at most 64 separate coordinators', async (t) => {
  const members = Array.from({ length: 64 }, (_, n) => ({ id: `c${n}`, address: `c${n}:1` }));
  const change = async () => ({ type: 'applied' });
  const group = new CoordinatorGroup({
    raft: { id: 'c1', status: { group: { members } }, change } as unknown as RaftMember,
    registry: new RegistryMachine(),
    clock: new ManualClock(),
    version: '',
    askStatus: () => Promise.reject(new Error('not asked here')),
  });
  await t.rejects(group.join('c64', 'c64:1', 100), { message: /64 .* the limit/ });
  await t.resolves(group.join('c63', 'c63:1', 100), 'a member may ask again');
});
