import { credentials as ofLibrary, type ServiceError } from '@grpc/grpc-js';
import type { Reason } from '../base/errors.js';
import { alsoForAddresses } from '../base/grpc-tls.js';
import { fromServiceError } from '../net/grpc/errors.js';

/* `keychaindb/grpc`: the stubs of ts-proto for grpc-js. They neither retry nor fail over (docs/http.md). */

export { Metadata } from '@grpc/grpc-js';
export * from '../gen/keychaindb/v1/archive.js';
export * from '../gen/keychaindb/v1/auth.js';
export * from '../gen/keychaindb/v1/coordinator.js';
export * from '../gen/keychaindb/v1/kv.js';
export { EntryId, RequestId } from '../gen/keychaindb/v1/log.js';
export * from '../gen/keychaindb/v1/telemetry.js';

/** Those of the stubs' own copy of grpc-js, since they take no others. With TLS they reach IP addresses, too. */
export const credentials: typeof ofLibrary = {
  ...ofLibrary,
  createSsl: (...given) => alsoForAddresses(ofLibrary.createSsl(...given)),
  createFromSecureContext: (...given) =>
    alsoForAddresses(ofLibrary.createFromSecureContext(...given)),
};

export interface ErrorInfo {
  readonly reason: Reason;
  readonly metadata: Readonly<Record<string, string>>;
}

/** The details of a failed call. Undefined: the error is from the transport, so a write may have been applied. */
export function errorInfoOf(error: ServiceError): ErrorInfo | undefined {
  const known = fromServiceError(error);
  return known && { reason: known.reason, metadata: known.metadata };
}
