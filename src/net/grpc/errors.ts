import { BinaryWriter } from '@bufbuild/protobuf/wire';
import type { ServiceError } from '@grpc/grpc-js';
import { noBytes } from '../../base/bytes.js';
import { isReason, KeychainError, statusNumber } from '../../base/errors.js';
import { detailIn, detailsHeader, fieldsIn, textIn } from '../../base/message-fields.js';
import type { Header } from '../hpack/header-encoder.js';

const errorInfoUrl = 'type.googleapis.com/google.rpc.ErrorInfo';
const domain = 'keychaindb';
/** Characters of an error's message that are sent: headers carry the message twice, and peers limit their headers. */
const messageMax = 1_024;

/** The trailers of an error: a gRPC status with google.rpc.ErrorInfo {reason, domain, metadata}. */
export function errorHeaders(error: KeychainError): Record<string, string> {
  const code = statusNumber[error.status];
  return {
    'grpc-status': String(code),
    'grpc-message': escaped(messageOf(error)),
    [detailsHeader]: Buffer.from(encodeStatus(code, error)).toString('base64'),
  };
}

/**
 * The text of `grpc-message`. gRPC escapes only % and the bytes outside of printable ASCII, and some clients compare the text as it
 * arrives. HTTP/2 allows no space at either end.
 */
export function escaped(message: string): string {
  return message.toWellFormed().replace(/[^ -$&-~]+|^ | $/g, encodeURIComponent);
}

/** Bytes that HTTP/2 counts for a header besides its name and value. */
const headerOverheadBytes = 32;

/** An error for a client that takes only so many bytes of headers: the details go first, then the end of the message. */
export function fitted(headers: readonly Header[], bytesMax: number): readonly Header[] {
  const excessOf = (all: readonly Header[]): number =>
    all.reduce(
      (sum, [name, value]) => sum + name.length + value.length + headerOverheadBytes,
      -bytesMax,
    );
  if (excessOf(headers) <= 0) return headers;
  const plain = headers.filter(([name]) => name !== detailsHeader);
  const excess = excessOf(plain);
  if (excess <= 0) return plain;
  // The cut may fall into an escaped character.
  const cut = (text: string): string => text.slice(0, -excess).replace(/(%\w{0,2}| )+$/, '');
  return plain.map(([name, value]) => [name, name === 'grpc-message' ? cut(value) : value]);
}

/**
 * Cuts a message for a header. A message may quote input that was cut in the middle of a character, and half a character
 * has no encoding.
 */
function messageOf({ message }: KeychainError): string {
  return message.slice(0, messageMax).toWellFormed();
}

/** Undefined if the error isn't one of ours: it came from the transport. */
export function fromServiceError(error: ServiceError): KeychainError | undefined {
  const [bytes] = error.metadata?.get(detailsHeader) ?? [];
  if (!(bytes instanceof Uint8Array)) return undefined;
  try {
    const info = detailIn(bytes, errorInfoUrl) ?? noBytes;
    const reason = textIn(info, 1);
    if (textIn(info, 2) !== domain || !isReason(reason)) return undefined;
    const metadata = fieldsIn(info, 3).map((entry) => [textIn(entry, 1), textIn(entry, 2)]);
    return new KeychainError(reason, error.details, Object.fromEntries(metadata));
  } catch {
    return undefined;
  }
}

/** google.rpc.Status {1: code, 2: message, 3: repeated Any {1: type_url, 2: ErrorInfo {1: reason, 2: domain, 3: map<string, string>}}}. */
function encodeStatus(code: number, error: KeychainError): Uint8Array {
  const info = new BinaryWriter();
  info.uint32(10).string(error.reason).uint32(18).string(domain);
  for (const [key, value] of Object.entries(error.metadata)) {
    info.uint32(26).fork().uint32(10).string(key).uint32(18).string(value).join();
  }
  const status = new BinaryWriter();
  status.uint32(8).int32(code).uint32(18).string(messageOf(error));
  status.uint32(26).fork().uint32(10).string(errorInfoUrl).uint32(18).bytes(info.finish()).join();
  return status.finish();
}
