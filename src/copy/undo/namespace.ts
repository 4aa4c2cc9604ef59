import { KeychainError } from '../../base/errors.js';
import { identityOf } from '../../base/kubernetes-object.js';
import type { Sequence } from '../../base/sequences.js';
import type { KeyVersion } from '../../gen/keychaindb/v1/kv.js';

/* Kubernetes deletes a namespace in steps: it sets `deletionTimestamp`, deletes the objects, and then deletes the Namespace. */

export function isTerminating(value: Uint8Array): boolean {
  const identity = identityOf(value);
  return typeof identity === 'object' && identity.isTerminating;
}

const nameState = 'name the past state with --to-revision or --to-time';

/** The change with which the last deletion of a namespace began. @param pages the versions of its key, newest first */
export async function deletionOf(
  namespace: string,
  pages: Sequence<readonly KeyVersion[]>,
): Promise<KeyVersion> {
  let first: KeyVersion | undefined;
  for await (const page of pages) {
    for (const version of page) {
      if (first === undefined && !version.deleted)
        throw new KeychainError('BAD_REQUEST', `the namespace ${namespace} exists: ${nameState}`);
      if (identityOf(version.value) === 'unreadable') {
        const message = `the namespace ${namespace} is encrypted, or stored as YAML or CBOR, so the beginning of its deletion is unknown: ${nameState}`;
        throw new KeychainError('BAD_REQUEST', message);
      }
      if (first === undefined || isTerminating(version.value)) first = version;
      else return first;
    }
  }
  if (first !== undefined) {
    const message = `the namespace ${namespace} is terminating in its oldest known version, of revision ${first.revision}: the state before its deletion is gone`;
    throw new KeychainError('COMPACTED', message);
  }
  const message = `no namespace ${namespace} is known: check its name, and --etcd-prefix`;
  throw new KeychainError('KEY_NOT_FOUND', message);
}
