import { type sendUnaryData, status } from '@grpc/grpc-js';
import { toServiceError } from './errors.js';

/**
 * Answers a unary call with the value of a promise, or with its error. If the answer can't be sent, the caller gets an
 * error that says so: no request may end the process.
 */
export function answer<Response>(
  given: Promise<Response>,
  callback: sendUnaryData<Response>,
): void {
  given
    .then(
      (response) => callback(null, response),
      (error: unknown) => callback(toServiceError(error)),
    )
    .catch((error: unknown) => callback({ code: status.INTERNAL, details: unsent(error) }));
}

function unsent(error: unknown): string {
  return `the answer can't be sent: ${error instanceof Error ? error.name : 'unknown'}`;
}
