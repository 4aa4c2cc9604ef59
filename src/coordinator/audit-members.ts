import { distinctUntilChanged, map, pairwise, skipWhile } from 'rxjs';
import type { Cancel } from '../base/clock.js';
import type { RaftMember } from '../raft/raft.js';
import type { AuditLog } from '../telemetry/audit-log.js';
import type { RegistryMachine } from './registry-machine.js';

/**
 * Writes an audit line for each node and coordinator that joins the cluster or is removed from it. It follows the committed state, not
 * the calls: a node joins by a heartbeat. The entries that a coordinator applies again after its start are not reported.
 */
export function auditMembers(raft: RaftMember, registry: RegistryMachine, audit: AuditLog): Cancel {
  const members$ = raft.status$.pipe(
    skipWhile(({ leader, term }) => leader === undefined || raft.appliedEntry.at.generation < term),
    distinctUntilChanged((a, b) => a.applied === b.applied),
    map(() => {
      const { members, others } = registry.state.view;
      const nodes = [...members, ...others].map((m) => [`node ${m.id}`, m.address] as const);
      const { members: voters } = raft.appliedEntry.group;
      return new Map<string, string>([
        ...nodes,
        ...voters.map((m) => [`coordinator ${m.id}`, m.address] as const),
      ]);
    }),
  );
  const following = members$.pipe(pairwise()).subscribe(([before, after]) => {
    for (const [verb, some, all] of [
      ['join', after, before],
      ['remove', before, after],
    ] as const) {
      for (const [name, address] of some) {
        if (!all.has(name)) audit({ verb, user: '', reason: '', change: `${name} at ${address}` });
      }
    }
  });
  return () => following.unsubscribe();
}
