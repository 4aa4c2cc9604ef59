import t from 'tap';
import { KeychainError, type Reason } from '../../src/base/errors.js';
import type { Operations } from '../../src/client/operations.js';
import { runTxn } from '../../src/client/ttl-writes.js';
import { ManualClock } from '../support/manual-clock.js';

/** Puts a key with a TTL of a second. Each attempt takes two seconds, and ends with the next reason. Returns the operations that ran. */
async function trace(...reasons: Reason[]): Promise<string> {
  const ran: string[] = [];
  const clock = new ManualClock();
  const run = async (verb: string): Promise<unknown> => {
    ran.push(verb);
    if (verb !== 'txn') return { id: String(ran.length) };
    clock.stall(2_000);
    const reason = reasons.shift();
    if (reason !== undefined) throw new KeychainError(reason, '');
    return { succeeded: true, results: [{}] };
  };
  const operations = { clock, run, timeoutOf: () => 3_000 } as unknown as Operations;
  await runTxn(operations, { success: [{ put: 'a', value: '', ttlSeconds: 1 }] }).catch(
    ({ reason }: KeychainError) => ran.push(reason),
  );
  return ran.join(' ');
}

t.test('the lease of a write that may have been applied is never revoked', async (t) => {
  for (const reason of ['OUTCOME_UNKNOWN', 'COMPACTED', 'INTERNAL', 'SESSION_EXPIRED'] as const)
    t.equal(await trace(reason), `grantLease txn ${reason}`);
  t.equal(await trace('NOT_PERMITTED'), 'grantLease txn revokeLease NOT_PERMITTED');
});

t.test(
  'a write whose lease has expired on the way gets a new one, within its deadline',
  async (t) => {
    const failed = 'grantLease txn revokeLease';
    t.equal(await trace('LEASE_NOT_FOUND'), `${failed} grantLease txn`);
    t.equal(
      await trace('LEASE_NOT_FOUND', 'LEASE_NOT_FOUND'),
      `${failed} ${failed} LEASE_NOT_FOUND`,
    );
  },
);
