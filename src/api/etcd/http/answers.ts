import { STATUS_CODES } from 'node:http';
import { status } from '@grpc/grpc-js';
import { httpNumber, type Status, statusNumber } from '../../../base/errors.js';
import type { EtcdError } from '../errors.js';

/* What the unary calls and the streams of the gateway share. */

export type JsonMessages = typeof import('./json-messages.js');
let loaded: JsonMessages | undefined;

/** Few servers need this module. Each `import` would resolve its path again. */
export async function jsonMessages(): Promise<JsonMessages> {
  loaded ??= await import('./json-messages.js');
  return loaded;
}

/** The HTTP status of each gRPC status. etcd's gateway maps them as we do. */
const httpStatuses = new Map<number, number>([
  ...Object.entries(statusNumber).map(
    ([name, code]) => [code, httpNumber[name as Status]] as const,
  ),
  [status.UNIMPLEMENTED, 501],
]);

export function httpStatusOf({ code }: EtcdError): number {
  return httpStatuses.get(code) ?? 500;
}

/** Some clients read `error`, others `message`. */
export function errorJson({ code, message }: EtcdError): string {
  return JSON.stringify({ error: message, code, message });
}

/** The last line of a stream. It also has the fields of etcd 3.5, without which lua-resty-etcd throws. */
export function streamErrorJson(error: EtcdError): string {
  const { code, message } = error;
  const status = httpStatusOf(error);
  const ofOlderGateway = { grpc_code: code, http_code: status, http_status: STATUS_CODES[status] };
  return JSON.stringify({ error: { error: message, code, message, ...ofOlderGateway } });
}
