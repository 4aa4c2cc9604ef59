import { assertView } from '../../src/coordinator/registry/invariants.js';
import { decide } from '../../src/coordinator/registry/registry.js';
import { evolve, type RegistryState } from '../../src/coordinator/registry/registry-state.js';
import { withFounders } from '../../src/coordinator/registry/server-table.js';
import type { HelloRequest, RegistryCommand } from '../../src/gen/keychaindb/v1/coordinator.js';
import type { RaftGroup } from '../../src/gen/keychaindb/v1/log.js';
import { registryOf, view } from '../support/views.js';

/* Clusters of servers for the tests of S6 and S7. A server `a` is at `a:1`. */

export type Command = RegistryCommand['command'];

/** The member ids of these founders are their names. */
export function founded(members: string, clusterId?: Uint8Array): RegistryState {
  const whole = { ...view(1, members), ofServers: true, ...(clusterId && { clusterId }) };
  const { servers } = withFounders({ ...whole, members: [] }, whole.members);
  return registryOf({ ...whole, servers });
}

/** Of a directory without data. `c-7` is a directory of the server `c`. */
export function helloOf(memberId: string, more: Partial<HelloRequest> = {}): HelloRequest {
  const [name = ''] = memberId.split('-');
  const flags = { spare: false, hasData: false, onlyReplaces: false };
  return { memberId, name, address: `${name}:1`, formerId: '', ...flags, ...more };
}

/** Throws the reason and the message of a refusal. A hello stands for its admission. */
export function after(
  from: RegistryState,
  ...steps: readonly (Command | HelloRequest)[]
): RegistryState {
  return steps.reduce((state, step) => {
    const command: Command =
      step !== undefined && 'memberId' in step
        ? {
            $case: 'admitServer',
            value: { hello: step, vote: '', expectedEpoch: state.view.epoch },
          }
        : step;
    const { events, reason, message } = decide(state, { command });
    if (reason !== '') throw new Error(`${reason}: ${message}`);
    const next = events.reduce((before, event) => evolve(before, event), state);
    assertView(state.view, next.view);
    return next;
  }, from);
}

export function removal(id: string): Command {
  return { $case: 'removeMember', value: { id, expectedEpoch: 0 } };
}

/** `a b c-7~learner`, by member id. */
export function groupOf(text: string): RaftGroup {
  const members = text.split(' ').map((word) => {
    const [id = '', learner] = word.split('~');
    return { id, address: helloOf(id).address, learner: learner !== undefined, seen: true };
  });
  return { members, removed: [] };
}
