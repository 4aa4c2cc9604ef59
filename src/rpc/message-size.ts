import { BinaryReader, WireType } from '@bufbuild/protobuf/wire';
import { KeychainError } from '../base/errors.js';
import {
  type OperationLimits,
  validateKeySize,
  validateValueSize,
  valueBytesFlag,
} from '../data/limits.js';
import type { UnaryCall } from '../data/operation.js';

/** Bytes of a message besides its key and value. */
const otherBytesMax = 1 << 10;

/** Bytes of the largest message that can hold a valid operation. */
export function operationBytesMax(call: UnaryCall, limits: OperationLimits): number {
  const { hasValue, listBytesMax = otherBytesMax } = call;
  return limits.keyBytesMax + (hasValue ? limits.valueBytesMax : 0) + listBytesMax;
}

/**
 * The error for a message above `operationBytesMax`, before the whole message has arrived: its first bytes name the sizes
 * of its key and value.
 */
export function validateMessageSize(
  call: UnaryCall,
  bytes: number,
  part: Uint8Array,
  limits: OperationLimits,
): KeychainError {
  if (call.listBytesMax !== undefined) return validateListSize(call, bytes, limits);
  const { key, value } = sizesIn(part);
  const ofKey = validateKeySize(key ?? (call.hasValue ? 0 : bytes), limits);
  if (ofKey !== undefined) return ofKey;
  const ofValue = call.hasValue ? validateValueSize(value ?? bytes, limits) : undefined;
  if (ofValue !== undefined) return ofValue;
  const limit = operationBytesMax(call, limits);
  return new KeychainError(
    'BAD_REQUEST',
    `the message has ${bytes} bytes and the limit is ${limit}: it has fields that no ${call.verb} has`,
    { limit: String(limit), actual: String(bytes) },
  );
}

function validateListSize(call: UnaryCall, bytes: number, limits: OperationLimits): KeychainError {
  const limit = operationBytesMax(call, limits);
  return new KeychainError(
    'REQUEST_TOO_LARGE',
    `the message has ${bytes} bytes and the limit is ${limit}: send fewer operations at once, or smaller values`,
    { limit: String(limit), actual: String(bytes), flag: valueBytesFlag },
  );
}

/** Sizes of the fields 1 and 2 of an incomplete message. */
function sizesIn(part: Uint8Array): { readonly key?: number; readonly value?: number } {
  const sizes: Record<number, number> = {};
  const reader = new BinaryReader(part);
  try {
    while (reader.pos < reader.len) {
      const [field, wireType] = reader.tag();
      if (wireType === WireType.LengthDelimited) {
        const bytes = reader.uint32();
        sizes[field] = bytes;
        reader.pos += bytes;
      } else reader.skip(wireType);
    }
  } catch {
    // The part ends in the middle of a field.
  }
  return {
    ...(sizes[1] !== undefined && { key: sizes[1] }),
    ...(sizes[2] !== undefined && { value: sizes[2] }),
  };
}
