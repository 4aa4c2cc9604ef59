import { type KeychainError, statusNumber } from '../../base/errors.js';

/** The body of an HTTP answer that is an error: google.rpc.Status as JSON. `code` is the gRPC status. */
export function errorJson(error: KeychainError): string {
  return JSON.stringify({
    code: statusNumber[error.status],
    message: error.message,
    details: [
      {
        '@type': 'type.googleapis.com/google.rpc.ErrorInfo',
        reason: error.reason,
        domain: 'keychaindb',
        metadata: error.metadata,
      },
    ],
  });
}
