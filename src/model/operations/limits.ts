import { badRequest, KeychainError } from '../../base/errors.js';
import { idBytesMax, keyBytesMaxDefault, valueBytesMaxDefault } from '../../base/limits.js';
import type { limitSettings, SettingsOf } from '../../base/settings.js';
import type { Keys } from '../../gen/keychaindb/v1/kv.js';
import type { RequestId } from '../../gen/keychaindb/v1/log.js';

/** Limits on what a client sends. */
export interface OperationLimits extends SettingsOf<typeof limitSettings> {
  /** Only the simulator sets this: keys that the deletions of ranges name in one entry (branch.ts). */
  readonly namedDeletionsMax?: number;
}

export const operationLimitsDefault: OperationLimits = {
  keyBytesMax: keyBytesMaxDefault,
  valueBytesMax: valueBytesMaxDefault,
};

export const keyBytesFlag = '--key-bytes-max';
export const valueBytesFlag = '--value-bytes-max';
export const clientIdBytes = 16;
/** Bytes of keys and values after which a page ends. */
export const pageBytesMax = 1 << 20;

export function validateKey(key: Uint8Array, limits: OperationLimits): KeychainError | undefined {
  if (key.byteLength === 0) {
    return new KeychainError('KEY_EMPTY', 'the key is empty: a key has at least one byte');
  }
  return validateKeySize(key.byteLength, limits);
}

/** `bytes`: the size of the key, or of the whole message if the key's size is unknown. */
export function validateKeySize(bytes: number, limits: OperationLimits): KeychainError | undefined {
  if (bytes <= limits.keyBytesMax) return undefined;
  return tooLarge('KEY_TOO_LARGE', 'key', bytes, limits.keyBytesMax, keyBytesFlag);
}

/** The error in the keys that name a range. */
export function validateKeys(
  keys: Keys,
  limits: OperationLimits,
  field = 'prefix',
): KeychainError | undefined {
  const { from, to, prefix } = keys;
  // The next key after the longest one has one byte more.
  const ofEnds = Math.max(from.byteLength, to.byteLength) - 1;
  return (
    mixedRangeFault(keys, field) ?? validateKeySize(Math.max(ofEnds, prefix.byteLength), limits)
  );
}

export function mixedRangeFault(
  { from, to, prefix }: Keys,
  field = 'prefix',
): KeychainError | undefined {
  if (prefix.byteLength === 0 || from.byteLength + to.byteLength === 0) return undefined;
  return badRequest(field, 'a range has a prefix, or its first and last key, not both');
}

/** `bytes`: the size of the value, as far as it is known. */
export function validateValueSize(
  bytes: number,
  limits: OperationLimits,
): KeychainError | undefined {
  if (bytes <= limits.valueBytesMax) return undefined;
  return tooLarge('VALUE_TOO_LARGE', 'value', bytes, limits.valueBytesMax, valueBytesFlag);
}

function tooLarge(
  reason: 'KEY_TOO_LARGE' | 'VALUE_TOO_LARGE',
  what: string,
  actual: number,
  limit: number,
  flag: string,
): KeychainError {
  return new KeychainError(
    reason,
    `the ${what} has ${actual} bytes and the limit is ${limit}: raise ${flag} on proxies and nodes, or send less`,
    { limit: String(limit), actual: String(actual), flag },
  );
}

/** Of the node that a read names; none is fine. */
export function validateMember(node: string): KeychainError | undefined {
  if (node.length <= idBytesMax) return undefined;
  return badRequest(
    'node',
    `the node's id has ${node.length} characters and the limit is ${idBytesMax}`,
  );
}

/** No id is fine here: a proxy adds its own. */
export function validateRequestId(request: RequestId | undefined): KeychainError | undefined {
  if (request === undefined) return undefined;
  const { clientId, seq, answeredBelow } = request;
  if (clientId.byteLength !== clientIdBytes) {
    return badRequest(
      'request.client_id',
      `client_id has ${clientId.byteLength} bytes: it has exactly ${clientIdBytes}`,
    );
  }
  if (!Number.isSafeInteger(seq) || seq < 1) {
    return badRequest('request.seq', `seq is ${seq}: it counts 1, 2, 3 … for each client_id`);
  }
  if (!Number.isSafeInteger(answeredBelow) || answeredBelow < 1 || answeredBelow > seq) {
    return badRequest(
      'request.answered_below',
      `answered_below is ${answeredBelow}: it is at least 1 and at most seq, ${seq}`,
    );
  }
  return undefined;
}

/** A write with a larger value takes turns with the costly operations (proxy/fair-queue.ts). */
export const cheapBytesMax = 32 << 10;

/** From this share of a limit on, `status` and the console warn. */
export const nearShare = 0.8;
