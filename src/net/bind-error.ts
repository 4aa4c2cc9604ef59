import { KeychainError } from '../base/errors.js';

/** Says why a process can't listen, and which flag gives it another address. */
export function bindError(error: Error, address: string, flag: string): KeychainError {
  if (/EADDRINUSE/.test(error.message)) {
    return new KeychainError(
      'ADDRESS_IN_USE',
      `${address} is in use by another process: choose another address with ${flag}`,
      { flag, address },
      error,
    );
  }
  return new KeychainError(
    'BAD_REQUEST',
    `can't listen on ${address} (${flag}): ${error.message}`,
    { flag, address },
    error,
  );
}
