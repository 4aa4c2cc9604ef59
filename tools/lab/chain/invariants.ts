import { assert } from '../../../src/base/assert.js';
import { toMapKey } from '../../../src/base/bytes.js';
import { idAt } from '../../../src/chain/ledger/epoch-ranges.js';
import { leaseChangesOf } from '../../../src/chain/ledger/leases.js';
import type { Ledger } from '../../../src/chain/ledger/ledger.js';
import { isReplica } from '../../../src/chain/protocol/reads/replica-reads.js';
import type { NodeState } from '../../../src/chain/protocol/state.js';
import { deletedRangesOf } from '../../../src/model/operations/records.js';
import { countsIn, isTail, servesIn } from '../../../src/model/view.js';

/**
 * Checks the invariants of one node after a step (docs/protocol.md, invariants 8, 9 and the local part of the others). The
 * simulator calls this after every step; production code asserts the same facts where it decides them.
 */
export function checkNode(state: NodeState): void {
  const { ledger, active, seen } = state;
  assert(ledger.watermark.index <= ledger.last.index, 'the watermark is in the log', {
    watermark: ledger.watermark,
    last: ledger.last,
  });
  assert(ledger.synced.index <= ledger.last.index, 'what is synced is in the log', {
    synced: ledger.synced,
    last: ledger.last,
  });
  const [first] = ledger.staged;
  assert(
    first === undefined
      ? ledger.watermark.index === ledger.last.index
      : first.previous.index === ledger.watermark.index,
    'staged is exactly what is above the watermark',
    { watermark: ledger.watermark, last: ledger.last, staged: ledger.staged.length },
  );
  assert(
    idAt(ledger.epochRanges, ledger.last.index).generation === ledger.last.generation,
    'the epochRanges know the newest entry',
    { last: ledger.last, epochRanges: ledger.epochRanges },
  );
  let outcomes = 0;
  for (const session of ledger.sessions.values()) outcomes += session.outcomes.size;
  assert(outcomes === ledger.outcomeCount, 'all outcomes are counted', {
    outcomes,
    counted: ledger.outcomeCount,
  });
  checkKept(state);
  checkStaged(state);
  checkLeases(state.ledger);
  checkUsers(state.ledger);
  assert((active?.epoch ?? 0) <= (seen?.epoch ?? 0), 'active is not newer than seen', {
    active: active?.epoch,
    seen: seen?.epoch,
  });
  assert(
    !state.replica.isCurrent || (isReplica(state) && !state.incomplete),
    'a current replica is fed, does not serve, and has a whole store',
  );
  if (state.authority) {
    assert(active !== undefined && isTail(active, state.self), 'authority is at the tail', {
      epoch: active?.epoch,
    });
    assert(servesIn(active, state.self) && !state.removed, 'authority is at a serving member');
  }
}

function checkKept({ kept, ledger, incomplete, active, self }: NodeState): void {
  assert(
    kept.start.id.index <= kept.base.id.index && kept.base.id.index <= ledger.watermark.index,
    'a base stands for what the log has lost, and holds only what is committed',
    { start: kept.start.id, base: kept.base.id, watermark: ledger.watermark },
  );
  assert(
    kept.base.revision <= ledger.historyFrom || kept.base.id.index === 0,
    'the base is not newer than the beginning of history',
    { base: kept.base, historyFrom: ledger.historyFrom },
  );
  assert(!incomplete || ledger.last.index === 0, 'a part of a snapshot counts for nothing');
  assert(
    !incomplete || active === undefined || !countsIn(active, self),
    'only a member that counts for nothing holds a part of a snapshot',
    { epoch: active?.epoch },
  );
}

function checkLeases({ leases, staged }: Ledger): void {
  const { granted, attached } = leases;
  let keys = 0;
  for (const lease of granted.values()) keys += lease.keys.size;
  const isWhole = [...attached].every(([name, { lease }]) => granted.get(lease)?.keys.has(name));
  assert(isWhole && keys === attached.size, 'a key belongs to a lease that exists', {
    keys,
    attached: attached.size,
  });
  const count = (lists: ReadonlyMap<string, readonly unknown[]>): number =>
    [...lists.values()].reduce((sum, { length }) => sum + length, 0);
  let [changes, puts] = [0, 0];
  for (const { entries } of staged) {
    for (const { record, writes } of entries) {
      changes += leaseChangesOf(record).length;
      for (const { lease } of writes) if (lease !== undefined) puts += 1;
    }
  }
  assert(
    count(leases.staged) === changes && count(leases.attaching) === puts,
    'the staged changes of leases are those of staged entries',
    { changes, puts },
  );
}

function checkUsers({ users, committedUsers, staged }: Ledger): void {
  const changes = staged.flatMap(({ entries }) =>
    entries.filter(({ record }) => record.$case === 'authChanged'),
  );
  assert(
    changes.length === 0
      ? users === committedUsers
      : users.revision === committedUsers.revision + changes.length,
    'the newest users are the committed ones and the staged changes',
    { newest: users.revision, committed: committedUsers.revision, changes: changes.length },
  );
}

function checkStaged({ ledger }: NodeState): void {
  let versions = 0;
  for (const list of ledger.dirty.values()) {
    assert(list.length > 0, 'a clean key has no list of versions');
    versions += list.length;
    for (const { index } of list) {
      assert(
        ledger.watermark.index < index && index <= ledger.last.index,
        'a staged version is of an entry above the watermark',
        { index, watermark: ledger.watermark, last: ledger.last },
      );
    }
  }
  let writes = 0;
  for (const { entries } of ledger.staged) {
    for (const entry of entries) writes += entry.writes.length;
  }
  assert(versions === writes, 'a staged version is the write of a staged entry', {
    versions,
    writes,
  });
  const ranges = ledger.staged.flatMap(({ entries }) =>
    entries.flatMap(({ record }) => deletedRangesOf(record)),
  );
  assert(ranges.length === ledger.deletions.length, 'a staged deletion is of a staged entry', {
    ranges: ranges.length,
    deletions: ledger.deletions.length,
  });
  const expiries = ledger.staged.flatMap(({ entries }) =>
    entries.flatMap(({ record: { $case, value } }) =>
      $case === 'sessionsExpired' ? value.clientIds.map(toMapKey) : [],
    ),
  );
  assert(
    expiries.length === ledger.expiring.size && expiries.every((id) => ledger.expiring.has(id)),
    'those whose expiry is staged are known',
    { staged: expiries.length, known: ledger.expiring.size },
  );
  for (const session of ledger.sessions.values()) {
    for (const id of session.staged.values()) {
      assert(
        ledger.watermark.index < id.index &&
          idAt(ledger.epochRanges, id.index).generation === id.generation,
        'a staged outcome is of an entry in the log',
        { ...id },
      );
    }
  }
}
