/*
 * Clients that want one lock, again and again, until this process is killed: node lock-contender.js ENDPOINTS CLIENTS TTL-SECONDS.
 * Reports stand on stdout as lines of JSON, written at once, so that nothing is lost with the process.
 */
import { writeSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { connect, KeychainError, type Lock } from '../../../src/client/client.js';
import type { LockReport } from './holdings.js';
import { guardedKey, lockName } from './lock-contest.js';

const [endpoints = '', clients = '', ttl = ''] = process.argv.slice(2);
const writesOfHolder = 3;
const restMs = 5;

const nowMs = (): number => Number(process.hrtime.bigint()) / 1e6;

type Report = (type: LockReport['type'], lock: Lock, at?: number) => void;

function reporterOf(client: string): Report {
  return (type, { fence }, at = nowMs()) => {
    writeSync(1, `${JSON.stringify({ type, fence, client, at })}\n`);
  };
}

/** The time comes first: a client that still holds the lock after it held the lock then. */
function reportIfHeld(report: Report, lock: Lock): void {
  const at = nowMs();
  if (lock.isHeld()) report('holds', lock, at);
}

async function contend(name: string): Promise<never> {
  const report = reporterOf(name);
  const client = connect({ endpoints: endpoints.split(','), spreadReads: false });
  for (;;) {
    try {
      const lock = await client.locks.acquire(lockName, { ttlSeconds: Number(ttl) });
      for (let write = 0; write < writesOfHolder; write += 1) {
        reportIfHeld(report, lock);
        const success = [{ put: guardedKey, value: String(lock.fence) }];
        // A holder that was paused writes, too: the comparison has to refuse it.
        const { succeeded } = await client.txn({ compare: [lock.held], success });
        if (!succeeded) report('refused', lock);
        reportIfHeld(report, lock);
        await pause(restMs);
      }
      if (lock.isHeld()) report('releases', lock);
      await lock.release();
    } catch (error) {
      // The outage was longer than the operation may take.
      if (!(error instanceof KeychainError)) throw error;
      await pause(restMs);
    }
  }
}

// The parent is gone.
process.stdin.once('close', () => process.exit()).resume();
await Promise.all(
  Array.from({ length: Number(clients) }, (_, place) => contend(`${process.pid}/${place}`)),
);
