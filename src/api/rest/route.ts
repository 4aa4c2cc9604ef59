import { unescape as percentDecode } from 'node:querystring';
import type { Static, TObject, TSchema } from 'typebox';
import type { Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { checked, checkItems, type JsonSchema, parseJson } from '../../base/json-input.js';
import { switchIn } from '../../base/typed-values.js';
import type { ChainStatusResponse } from '../../gen/keychaindb/v1/coordinator.js';
import type { OperationResult } from '../../gen/keychaindb/v1/kv.js';
import type { RequestId } from '../../gen/keychaindb/v1/log.js';
import type {
  GetLoadResponse,
  GetTraceRequest,
  GetTraceResponse,
} from '../../gen/keychaindb/v1/telemetry.js';
import type { OperationLimits } from '../../model/operations/limits.js';
import { askedOf, responseTo } from '../../model/operations/lookup.js';
import type { RequestOf, ResponseOf, Verb } from '../../model/operations/operation.js';
import { readJsonBody } from '../../net/http/body.js';
import type { HealthParts } from '../../net/http/health.js';
import type { HttpCall, HttpReply, Route } from '../../net/http/route.js';
import type { ClientMeter } from '../../proxy/client-meter.js';
import { traceAskedHeader } from '../../rpc/guard.js';
import { type Executor, execute, failureOf } from '../../rpc/operations.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import type { ClientWatches, ListedWatch } from '../../rpc/retry/watches.js';
import { traceIdOf } from '../../rpc/streams/trace-context.js';
import type { Span } from '../../telemetry/span.js';
import type { ArchiveRelay } from '../archive-relay.js';
import { badRequest, requestIdOf, textOf } from '../json/fields.js';
import { closed, Put, Value } from '../json/schemas.js';
import type { RecentReport } from '../status/recent.js';

/** The parts of a proxy that the routes of our API use. */
export interface RouteContext extends HealthParts {
  readonly proxy: Executor;
  readonly watches: ClientWatches & { list(): Iterable<ListedWatch> };
  readonly cluster: ClusterVerbs;
  readonly clock: Clock;
  readonly limits: OperationLimits;
  readonly traces: TraceReader;
  readonly archive: Pick<ArchiveRelay, 'timelines'>;
  /** As in `ApiParts`. */
  readonly storedStatus?: (timeoutMs: number) => Promise<ChainStatusResponse | undefined>;
  recent(): Promise<RecentReport>;
  load(): Promise<GetLoadResponse>;
  readonly meter?: Pick<ClientMeter, 'opened'>;
  /** Empty if the roles run as separate processes. */
  servers(): Promise<readonly { readonly id: string; readonly clientUrls: readonly string[] }[]>;
}

/** Finds what the processes of the cluster remember of requests. */
export interface TraceReader {
  find(request: GetTraceRequest): Promise<GetTraceResponse>;
  /** The newest requests that failed or were slow, of this server. */
  noted(): Promise<readonly Span[]>;
}

/** The description of a route. Its schemas check and type each request, and make the OpenAPI document. */
export interface Description<Query extends TObject = TObject, Body extends TSchema = TSchema> {
  readonly says: string;
  readonly query?: Query;
  readonly body?: Body;
  /** Undefined: text. */
  readonly answer?: TSchema;
  /** The value alone can be sent, or read, as bytes. */
  readonly isRaw?: true;
}

export interface ApiRoute extends Route<RouteContext>, Description {
  /** The path with its parameter, e.g. `/v1/leases/{id}/keep-alive`. */
  readonly template: string;
}

interface Definition<Query extends TObject, Body extends TSchema>
  extends Description<Query, Body>,
    Pick<Route, 'call'> {
  run(request: ApiRequest<Query, Body>): ReturnType<Route['run']>;
}

/** So many bytes of JSON can hold no field. */
const emptyBodyBytes = 4;
const noFields = closed({});

/** A route below `/v1`. One that takes no query, or no body, refuses one that is not redundant. */
export function route<Query extends TObject, Body extends TSchema>(
  method: Route['method'],
  template: string,
  definition: Definition<Query, Body>,
): ApiRoute {
  const [path = '', suffix = ''] = template.split(/\{\w+\}/);
  const run: ApiRoute['run'] = (context, { call, rest, query }) => {
    if (suffix !== '' && (rest === suffix || !rest.endsWith(suffix))) {
      throw new KeychainError('ROUTE_NOT_FOUND', `there is no ${method} ${path}${rest}`);
    }
    const parameter = rest.slice(0, rest.length - suffix.length);
    const request = new ApiRequest(definition, context, call, parameter, query);
    if (definition.body !== undefined) return definition.run(request);
    const { headers, httpVersion } = call.message;
    const { 'content-length': length = 0, 'transfer-encoding': chunked } = headers;
    const isUnmeasured =
      httpVersion === '2.0' ? !('content-length' in headers) : chunked !== undefined;
    if (Number(length) <= emptyBodyBytes && (!isUnmeasured || method === 'GET')) {
      return definition.run(request);
    }
    if (method === 'GET' && parameter === '') throw bodyOfGet();
    return readJsonBody(call, context.limits).then((bytes) => {
      // Clients may still send `{}` or `null`.
      const text = textOf(bytes, 'body');
      checkItems(text);
      const body = text.trim() === '' ? {} : (parseJson(text, ofBody) ?? {});
      // A GET would ignore `revision` in its body, and read another state than was meant.
      if (method === 'GET' && Object.keys(body).length > 0) throw bodyOfGet();
      checked(noFields, body, ofBody);
      // No route with a parameter answers with a stream, and no route but a GET.
      return definition.run(request) as HttpReply;
    });
  };
  return { ...definition, method, path, template, run };
}

function bodyOfGet(): KeychainError {
  return badRequest('body', 'a GET has none: send its fields in the query');
}

const ofQuery = { member: 'parameter' };
const ofBody = { name: 'body' };
const ofValue = {
  name: 'body',
  hint: '; to store the bytes as they are, send content-type: application/octet-stream to PUT /v1/keys/KEY',
};

/** A request to a route. Input that does not fit the route's description throws BAD_REQUEST. */
export class ApiRequest<Query extends TObject = TObject, Body extends TSchema = TSchema> {
  readonly context: RouteContext;
  readonly call: HttpCall;
  /** The part of the path that stands for `{key}` or `{id}`, still encoded. */
  readonly parameter: string;
  readonly query: Static<Query>;
  /** Keys may have any bytes, which the strings in `query` cannot hold: read them from here with `keyIn`. */
  readonly encodedQuery: string;
  readonly #bodySchema: Body;

  constructor(
    { query, body }: Description<Query, Body>,
    context: RouteContext,
    call: HttpCall,
    parameter: string,
    encodedQuery: string,
  ) {
    this.context = context;
    this.call = call;
    this.parameter = parameter;
    // Every parameter is optional, so an empty query needs no check.
    const given = encodedQuery === '' ? {} : parametersOf(query ?? noFields, encodedQuery);
    this.query = given as Static<Query>;
    this.encodedQuery = encodedQuery;
    this.#bodySchema = (body ?? noFields) as Body;
  }

  get cluster(): ClusterVerbs {
    return this.context.cluster;
  }

  get timeoutMs(): number {
    return this.call.timeoutMs;
  }

  /** The id under which a write runs at most once; undefined: the proxy chooses one. */
  get requestId(): RequestId | undefined {
    return requestIdOf(this.call.header('x-keychaindb-request-id'));
  }

  /** @param slackBytes bytes that the body may have besides a key and a value */
  async body(slackBytes?: number): Promise<Static<Body>> {
    return this.bodyIn(await readJsonBody(this.call, this.context.limits, slackBytes));
  }

  bodyIn(bytes: Uint8Array): Static<Body> {
    const schema = this.#bodySchema;
    const text = textOf(bytes, 'body', ': send a key of other bytes as keyBase64');
    checkItems(text);
    const holdsValue = Object.is(schema, Value) || Object.is(schema, Put);
    return checked(schema, parseJson(text, holdsValue ? ofValue : ofBody), ofBody);
  }

  /** Runs an operation. Rejects with the error in its answer. */
  async run<V extends Verb>(verb: V, request: RequestOf<V>): Promise<ResponseOf<V>> {
    return this.responseIn(verb, await this.execute(verb, request));
  }

  /** The first half of `run`. The routes that carry the load call the halves, which saves a promise. */
  execute<V extends Verb>(verb: V, request: RequestOf<V>): Promise<OperationResult> {
    return execute(this.context.proxy, this.call, askedOf(verb, request));
  }

  responseIn<V extends Verb>(verb: V, { result }: OperationResult): ResponseOf<V> {
    const response = responseTo(verb, result);
    if (response !== undefined) return response;
    const error = failureOf(result);
    if (this.call.header(traceAskedHeader) !== '1') throw error;
    const metadata = { ...error.metadata, trace_id: traceIdOf(this.call.trace) };
    throw new KeychainError(error.reason, error.message, metadata);
  }
}

function parametersOf<S extends TObject>(schema: S, query: string): Static<S> {
  const values: Record<string, unknown> = {};
  for (let from = 0, to = 0; from < query.length; from = to + 1) {
    to = query.indexOf('&', from);
    if (to < 0) to = query.length;
    const mark = query.indexOf('=', from);
    const hasValue = mark >= 0 && mark < to;
    const name = query.slice(from, hasValue ? mark : to);
    if (from === to) continue;
    const encoded = hasValue ? query.slice(mark + 1, to) : '';
    const known = Object.hasOwn(schema.properties, name) ? schema.properties[name] : undefined;
    if (known === undefined) {
      // The check refuses the name, and suggests a known one.
      return checked(schema, { [name]: '' }, ofQuery);
    }
    if (!hasValue) throw badRequest(name, `it has no value: write ${name}=VALUE`);
    if (Object.hasOwn(values, name)) throw badRequest(name, 'it is given twice: send it once');
    values[name] = typedValue(known, decoded(encoded));
  }
  return checked(schema, values, ofQuery);
}

function decoded(encoded: string): string {
  return /[%+]/.test(encoded) ? percentDecode(encoded.replaceAll('+', ' ')) : encoded;
}

/** Text that is not of the parameter's type stays text, for the check to refuse. */
function typedValue({ type, enum: words }: JsonSchema, text: string): unknown {
  // An empty switch or choice stands for its default.
  if (text === '' && (type === 'boolean' || words !== undefined)) return undefined;
  if (words !== undefined) return text.toLowerCase();
  if (type === 'boolean') return switchIn(text) ?? text;
  return type === 'integer' && /^\d+$/.test(text) ? Number(text) : text;
}
