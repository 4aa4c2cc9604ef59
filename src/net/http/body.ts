import { KeychainError } from '../../base/errors.js';
import { GatheredBytes } from '../../base/gathered-bytes.js';
import { type OperationLimits, validateValueSize } from '../../model/operations/limits.js';
import type { Arrival } from '../../rpc/request-memory.js';
import type { HttpCall } from './route.js';

/** Bytes of JSON around a key and a value. */
const jsonSlackBytes = 1_024;
/** Bytes of JSON around the keys and values of a transaction. */
export const txnSlackBytes = 64 << 10;
/** A byte of a key in JSON has at most six: \u0000. */
const jsonBytesPerKeyByte = 6;
/** This many bytes of a body that is too large are read and dropped, so that the client sees the answer. */
const drainBytesMax = 64 << 20;
/** A body without a length reserves the largest one, once it has more bytes than this. */
const unreservedBytes = 16 << 10;

/** Reads a body that is the value itself. */
export function readValueBody(call: HttpCall, limits: OperationLimits): Promise<Uint8Array> {
  return readBody(call, limits.valueBytesMax, (bytes) => validateValueSize(bytes, limits));
}

/** Reads a body of JSON that holds a key, and a value in base64. @param slackBytes other bytes that it may have */
export function readJsonBody(
  call: HttpCall,
  limits: OperationLimits,
  slackBytes = jsonSlackBytes,
): Promise<Uint8Array> {
  const bytesMax = jsonBytesMax(limits, slackBytes);
  // The value's exact size is unknown: the body is larger than any body with a valid value.
  return readBody(call, bytesMax, (bytes) =>
    validateValueSize(Math.max(Math.floor((bytes * 3) / 4), limits.valueBytesMax + 1), limits),
  );
}

/** Bytes of the largest JSON with a valid key and value. */
export function jsonBytesMax(limits: OperationLimits, slackBytes: number): number {
  const value = Math.ceil((limits.valueBytesMax * 4) / 3);
  return value + limits.keyBytesMax * jsonBytesPerKeyByte + slackBytes;
}

/** A body that is too large is refused after it was read to its end, so that the connection stays usable. */
function readBody(
  call: HttpCall,
  bytesMax: number,
  tooLarge: (bytes: number) => KeychainError | undefined,
): Promise<Uint8Array> {
  const { message, guard } = call;
  const { requests } = guard.options.memory;
  const length = Number(message.headers['content-length'] ?? Number.POSITIVE_INFINITY);
  const gathered = new GatheredBytes();
  /** The usual body comes in one chunk, and is not copied. */
  let whole: Buffer | undefined;
  /** With those that were dropped. */
  let bytes = 0;
  const excess = (): KeychainError => {
    const error = tooLarge(bytes) ?? new KeychainError('BAD_REQUEST', 'the body is too large');
    guard.options.unread?.(call, error);
    return error;
  };
  return new Promise((resolve, reject) => {
    /** Stops reading: the answer closes the connection. */
    const refuse = (error: KeychainError): void => {
      requests.end(arrival);
      message.removeAllListeners('data').pause();
      gathered.clear();
      reject(error);
    };
    const share = call.connection.account.requests;
    const arrival: Arrival = { share, heldBytes: 0, heardAtTick: 0, refuse };
    requests.begin(arrival);
    call.whenGone(() => requests.end(arrival));
    message.on('data', (chunk: Buffer) => {
      bytes += chunk.length;
      if (bytes > bytesMax) gathered.clear();
      else if (chunk.length === length) whole = chunk;
      else gathered.add(chunk, length);
      requests.holds(arrival, gathered.heldBytes, chunk.length);
      if (bytes > drainBytesMax + bytesMax) refuse(excess());
      else if (
        bytes < length &&
        bytes <= bytesMax &&
        (length < Infinity || bytes > unreservedBytes)
      ) {
        requests.reserve(arrival, Math.min(length, bytesMax), () => message.resume());
        if (requests.isWaiting(arrival)) message.pause(requests.isCrowded(arrival));
      } else if (requests.isWaiting(arrival)) message.resume();
    });
    message.on('end', () => {
      requests.runs(arrival);
      if (bytes > bytesMax) reject(excess());
      else resolve(whole ?? gathered.bytes);
    });
    const gone = (): void => {
      requests.end(arrival);
      reject(new KeychainError('BAD_REQUEST', 'the body ended early', { field: 'body' }));
    };
    message.on('error', gone).on('aborted', gone);
  });
}
