import { collect } from './heap.js';

/**
 * `process.exit` waits for V8's compiler threads. If the heap is due for a collection, a compiler that allocates waits for the main
 * thread in turn, and the process hangs for ever, with its locks and sockets (nodejs/node#54918). A full collection makes room first.
 * This is no tuning, so KEYCHAINDB_V8_TUNING leaves it on.
 */
export function avoidDeadlockAtExit(): void {
  const makeRoom = (): void => collect('all');
  process.once('exit', makeRoom);
  // A process that runs out of work shuts V8 down in order, and need not pay for a collection.
  process.once('beforeExit', () => process.off('exit', makeRoom));
}
