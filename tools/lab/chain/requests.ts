import type { WriteRequest } from '../../../src/chain/protocol/messages.js';
import type { RequestId } from '../../../src/gen/keychaindb/v1/log.js';
import type { AskedWrite } from '../../../src/model/operations/operation.js';
import { keysOfMap } from './keys-of-map.js';
import type { PureDisk } from './pure-disk.js';

/* Writes with the stored objects, as the shell of a node hands them to the core. */

interface Waiting {
  readonly token: number;
  readonly deadline: number;
}

export function writeAt(
  disk: PureDisk,
  { asked, ...waiting }: Waiting & { readonly asked: AskedWrite; readonly request: RequestId },
): WriteRequest {
  const stored = keysOfMap(disk.objects);
  return { ...waiting, asked, trace: new Uint8Array(0), stored };
}
