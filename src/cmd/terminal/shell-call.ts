import { AsyncLocalStorage } from 'node:async_hooks';
import type { KeychainClient } from '../../client/client.js';

/** What a verb shares with `keychaindb shell` if the shell runs it. */
export interface ShellCall {
  /** The connection of the shell; undefined if the verb names another cluster, user or time. */
  readonly clientFor: (flags: object) => KeychainClient | undefined;
  /** The lines that follow the command, up to an empty one: they stand for stdin. */
  readonly input: () => Promise<Uint8Array>;
  /** Aborted by Ctrl-C. */
  readonly interrupted: AbortSignal;
}

const calls = new AsyncLocalStorage<ShellCall>();

/** Undefined: the verb has a process of its own. */
export function shellCall(): ShellCall | undefined {
  return calls.getStore();
}

export function runAsShellCall<Result>(call: ShellCall, verb: () => Result): Result {
  return calls.run(call, verb);
}
