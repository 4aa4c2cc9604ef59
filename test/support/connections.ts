import type { Clock } from '../../src/base/clock.js';
import { Account, type CallMemory } from '../../src/rpc/account.js';
import type { Connection } from '../../src/rpc/call.js';
import { RequestMemory } from '../../src/rpc/request-memory.js';
import { ResponseMemory } from '../../src/rpc/response-budget.js';
import { ManualClock } from './manual-clock.js';

export function callMemory(clock: Clock = new ManualClock()): CallMemory {
  return { requests: new RequestMemory(clock), responses: new ResponseMemory(clock) };
}

/** A connection without a socket. To disconnect it closes its account. */
export function newConnection(memory = callMemory()): Connection {
  const account: Account = new Account(memory, () => account.close());
  return { peer: { address: '', hasTls: false }, account };
}
