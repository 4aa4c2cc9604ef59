import type { KeychainError, Status } from './errors.js';

/** Their meanings: docs/reference/errors.md. */
export const exitCodes = {
  ok: 0,
  failed: 1,
  usage: 2,
  notFound: 3,
  unavailable: 4,
  unknown: 5,
  unhealthy: 6,
  interrupted: 130,
} as const;

const codeOfStatus: Partial<Record<Status, number>> = {
  INVALID_ARGUMENT: exitCodes.usage,
  NOT_FOUND: exitCodes.notFound,
  UNAVAILABLE: exitCodes.unavailable,
  DEADLINE_EXCEEDED: exitCodes.unavailable,
  RESOURCE_EXHAUSTED: exitCodes.unavailable,
  INTERNAL: exitCodes.unknown,
};

export function exitCodeOf(error: KeychainError): number {
  if (error.reason === 'OUTCOME_UNKNOWN') return exitCodes.unknown;
  if (error.reason === 'CONDITION_FAILED') return exitCodes.notFound;
  return codeOfStatus[error.status] ?? exitCodes.failed;
}
