import type { DescMethod } from '@bufbuild/protobuf';
import { httpPaths, methodPath } from '../../../src/api/etcd/http/paths.js';
import type { ApiRoute } from '../../../src/api/rest/route.js';
import { routes } from '../../../src/api/rest/routes.js';
import type { KeychainClient } from '../../../src/client/client.js';
import { grpcMethods, jsonOf, protobufOf, protoJsonOf } from './messages.js';
import { type Outcome, type Transports, waitMs } from './transports.js';
import type { Values } from './values.js';

/** One user, or nobody, at one process. */
export interface Caller {
  readonly name: string;
  readonly transports: Transports;
  readonly client: KeychainClient;
  /** The token, if there is one. */
  readonly headers: Readonly<Record<string, string>>;
}

export interface Generated {
  /** For the report. */
  readonly input: unknown;
  send(caller: Caller): Promise<Outcome>;
}

/** One route or method. */
export interface Entrance {
  readonly name: string;
  generate(values: Values): Generated;
}

const waits = /watch$|Lock$|Campaign$|login$|Authenticate$/i;

/** Every route and method in the tables of the product. */
export const serverEntrances: readonly Entrance[] = [
  ...routes.map(restEntrance),
  ...httpPaths.flatMap((path) => {
    const method = grpcMethods.get(methodPath(path) ?? '');
    return method === undefined ? [] : gatewayEntrance(`/v3/${path}`, method);
  }),
  ...Array.from(grpcMethods, ([path, method]) => grpcEntrance(path, method)),
];

function restEntrance({ method, template, query, body }: ApiRoute): Entrance {
  return {
    name: `${method} ${template}`,
    generate(values) {
      const parameters = Object.entries((query && jsonOf(values, query)) ?? {}).map(
        ([name, value]) => `${name}=${inUrl(values, `${value}`)}`,
      );
      const target = template.replace(/\{(\w+)\}/, (_, name: string) =>
        inUrl(values, values.text(name)),
      );
      const path = parameters.length > 0 ? `${target}?${parameters.join('&')}` : target;
      const json = body ? jsonOf(values, body) : values.isWild(0.1) ? values.anything() : undefined;
      return httpRequest(values, { method, path, json, mayWait: waits.test(template) });
    },
  };
}

function inUrl(values: Values, text: string): string {
  return text.startsWith('%') && values.isWild() ? text : encodeURIComponent(text.toWellFormed());
}

function gatewayEntrance(path: string, { input, name, methodKind }: DescMethod): Entrance {
  const mayWait = methodKind !== 'unary' || waits.test(name);
  return {
    name: `POST ${path}`,
    generate(values) {
      const json = values.isWild(0.05) ? values.anything() : protoJsonOf(values, input);
      return httpRequest(values, { method: 'POST', path, json, mayWait });
    },
  };
}

function httpRequest(
  values: Values,
  {
    method,
    path,
    json,
    mayWait,
  }: { method: string; path: string; json: unknown; mayWait: boolean },
): Generated {
  const text = JSON.stringify(json) as string | undefined;
  const body = text === undefined ? text : perhapsCut(values, Buffer.from(text));
  const headers = headersOf(values);
  return {
    input: { path, headers, body: body && text?.slice(0, body.length) },
    send: (caller) =>
      caller.transports.http(method, {
        path,
        body,
        mayWait,
        headers: { ...caller.headers, ...headers },
      }),
  };
}

function grpcEntrance(path: string, { input, name, methodKind }: DescMethod): Entrance {
  const mayWait = methodKind !== 'unary' || waits.test(name);
  return {
    name: `gRPC ${path}`,
    generate(values) {
      const body = values.isWild(0.01) ? undefined : perhapsCut(values, protobufOf(values, input));
      const headers = headersOf(values);
      return {
        input: { headers, hex: body && Buffer.from(body.subarray(0, 300)).toString('hex') },
        send: (caller) =>
          caller.transports.grpc({
            path,
            body,
            mayWait,
            headers: { ...caller.headers, ...headers },
          }),
      };
    },
  };
}

/** Bodies are only cut: other damage could turn an address in them into a foreign one. parsers.ts does the rest. */
function perhapsCut(values: Values, bytes: Uint8Array): Uint8Array {
  return values.isWild(0.05) ? bytes.subarray(0, values.random.int(bytes.length)) : bytes;
}

function headersOf(values: Values): Readonly<Record<string, string>> {
  if (values.mayStall)
    return { 'grpc-timeout': `${waitMs}m`, 'x-keychaindb-timeout': `${waitMs}ms` };
  if (!values.isWild(0.5)) return {};
  const number = values.integer('revision');
  const usual = {
    'x-keychaindb-request-id': `${values.bytes('clientId').toString('hex', 0, 40)}:${number}:${values.integer('')}`,
    'x-keychaindb-trace': '1',
    'x-keychaindb-timeout': `${number}`,
    'if-match': `"${number}"`,
    'if-none-match': '*',
    'last-event-id': `${number}`,
    'content-type': 'application/octet-stream',
    accept: values.random.pick(['application/octet-stream', 'text/event-stream']),
    traceparent: `00-${'1'.repeat(32)}-${'2'.repeat(16)}-01`,
    authorization: `Bearer ${values.bytes('').toString('base64url', 0, 4_000)}.`,
    hasleader: 'true',
  };
  const [name, value] = values.random.pick(Object.entries(usual));
  return { [name]: values.isWild() ? inUrl(values, values.text('').slice(0, 5_000)) : value };
}
