import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { KeychainError, type Reason } from '../../src/base/errors.js';
import type { Operations } from '../../src/client/operations.js';
import { putWithTtl, runTxn } from '../../src/client/ttl-writes.js';
import { ManualClock } from '../support/manual-clock.js';

type Write = (operations: Operations) => Promise<unknown>;

const inTxn =
  (ttlSeconds: number): Write =>
  (operations) =>
    runTxn(operations, { success: [{ put: 'a', value: '', ttlSeconds }] });
const alone =
  (ttlSeconds: number): Write =>
  (operations) =>
    putWithTtl(operations, { key: noBytes, value: noBytes, request: undefined }, ttlSeconds, {});

/** Puts a key with a TTL of a second. */
const trace = (...reasons: Reason[]): Promise<string> => traceOf(inTxn(1), ...reasons);

/** Each attempt of the write takes two seconds, and ends with the next reason. Returns the operations that ran. */
async function traceOf(write: Write, ...reasons: Reason[]): Promise<string> {
  const ran: string[] = [];
  const clock = new ManualClock();
  const run = async (verb: string): Promise<unknown> => {
    ran.push(verb);
    if (verb.endsWith('Lease')) return { id: String(ran.length) };
    clock.stall(2_000);
    const reason = reasons.shift();
    if (reason !== undefined) throw new KeychainError(reason, '');
    return { succeeded: true, results: [{}] };
  };
  const operations = { clock, run, timeoutOf: () => 3_000 } as unknown as Operations;
  await write(operations).catch(({ reason }: KeychainError) => ran.push(reason));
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

t.test('a TTL as text or bigint is treated as its number, also after a refusal', async (t) => {
  for (const [verb, write] of [
    ['txn', inTxn],
    ['put', alone],
  ] as const) {
    const failed = `grantLease ${verb} revokeLease`;
    for (const ttl of [1, '1', 1n] as number[]) {
      const name = `${verb} with a ${typeof ttl}`;
      t.equal(await traceOf(write(ttl), 'NOT_PERMITTED'), `${failed} NOT_PERMITTED`, name);
      t.equal(await traceOf(write(ttl), 'LEASE_NOT_FOUND'), `${failed} grantLease ${verb}`, name);
    }
  }
});
