import { status } from '@grpc/grpc-js';
import type { EtcdError } from '../errors.js';

/** The HTTP status of each gRPC status, as in etcd's gateway. Those that are absent are 500. */
const httpStatuses: Readonly<Record<number, number>> = {
  [status.INVALID_ARGUMENT]: 400,
  [status.FAILED_PRECONDITION]: 400,
  [status.OUT_OF_RANGE]: 400,
  [status.UNAUTHENTICATED]: 401,
  [status.PERMISSION_DENIED]: 403,
  [status.NOT_FOUND]: 404,
  [status.RESOURCE_EXHAUSTED]: 429,
  [status.UNIMPLEMENTED]: 501,
  [status.UNAVAILABLE]: 503,
  [status.DEADLINE_EXCEEDED]: 504,
};

export function httpStatusOf({ code }: EtcdError): number {
  return httpStatuses[code] ?? 500;
}

/** Some clients read `error`, others `message`. */
export function errorJson({ code, message }: EtcdError): string {
  return JSON.stringify({ error: message, code, message });
}
