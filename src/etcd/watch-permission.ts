import { status } from '@grpc/grpc-js';
import { KeychainError } from '../base/errors.js';
import type { Keys } from '../gen/keychaindb/v1/kv.js';
import type { Call } from './call.js';
import { toEtcdError } from './errors.js';

/** The names of these codes in Go: clients compare the whole text. */
const codeNames = new Map([
  [status.INVALID_ARGUMENT, 'InvalidArgument'],
  [status.PERMISSION_DENIED, 'PermissionDenied'],
  [status.UNAUTHENTICATED, 'Unauthenticated'],
]);

const transient: ReadonlySet<string> = new Set(['UNAVAILABLE', 'DEADLINE_EXCEEDED']);

/** Is it an error about a user? */
export function isAboutUser(thrown: unknown): boolean {
  const kind = KeychainError.from(thrown).status;
  return kind === 'PERMISSION_DENIED' || kind === 'UNAUTHENTICATED';
}

/** The reason that clients read when they may not watch. */
export function refusalText(thrown: unknown): string {
  const { code, message } = toEtcdError(thrown);
  return `rpc error: code = ${codeNames.get(code) ?? 'Unknown'} desc = ${message}`;
}

/**
 * Why the user may not watch these keys; undefined: nothing speaks against it. The first answer to a watch has to say so. Therefore a read
 * of the same keys is tried before.
 */
export async function whyNoWatch(call: Call, keys: Keys): Promise<string | undefined> {
  if (call.token === undefined) return undefined;
  const asked = { ...keys, limit: 1, keysOnly: true, descending: false, count: false };
  try {
    await call.run('range', {
      ...asked,
      revision: 0,
      page: new Uint8Array(0),
      node: '',
      local: false,
    });
    return undefined;
  } catch (thrown) {
    if (isAboutUser(thrown)) return refusalText(thrown);
    // Another server may do better. Any other error is about these keys alone, and must not end the stream: the node decides.
    if (transient.has(KeychainError.from(thrown).status)) throw thrown;
    return undefined;
  }
}
