import { setV8Flags } from './heap.js';

/**
 * Node 26 aborts if a garbage collection within a fast API call discards the optimized caller: "Lazy deopt after a fast API call with
 * return value is unsupported". `Buffer.from(text)` and `buffer.write(text)` are such calls. This is no tuning, so KEYCHAINDB_V8_TUNING
 * leaves it on.
 */
export function avoidFastApiCalls(): void {
  setV8Flags(['--no-turbo-fast-api-calls']);
}
