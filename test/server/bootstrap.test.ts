import t from 'tap';
import { serverMembership } from '../../src/server/bootstrap/bootstrap.js';
import type { Found, Starting } from '../../src/server/bootstrap/inspect.js';

t.test(
  'a new server dials its list, too: the group may still name the addresses before a move',
  async (t) => {
    const own = {
      address: 's2:2',
      servers: new Map([
        ['s1', 's1:2'],
        ['s2', 's2:2'],
      ]),
      dirs: { coordinator: 's2' },
      keeper: { dropUnusedVote: async () => undefined },
    } as unknown as Starting;
    const found = { vote: { state: 'absent' }, stored: undefined } as unknown as Found;
    const admitted = { coordinators: ['s1:1'], isSpare: false };
    t.same((await serverMembership(own, found, admitted)).coordinators, ['s1:2', 's1:1']);
  },
);
