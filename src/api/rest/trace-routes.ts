import { fromHex, noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { type GetTraceResponse, TelemetryService } from '../../gen/keychaindb/v1/telemetry.js';
import { type HttpReply, type HttpRequest, json } from '../../net/http/route.js';
import { parseTraceId } from '../../wire/trace-context.js';
import { badRequest } from '../json/fields.js';
import type { ApiRoute, RouteContext } from './route.js';

/** Traces (docs/monitoring.md). */
export const traceRoutes: readonly ApiRoute[] = [
  { method: 'GET', path: '/v1/traces', call: TelemetryService.getTrace, run: getNoted },
  { method: 'GET', path: '/v1/traces/', call: TelemetryService.getTrace, run: getTrace },
];

async function getNoted({ traces }: RouteContext): Promise<HttpReply> {
  const spans = await traces.noted();
  return json(tracesJson({ spans, silent: [] }));
}

/** `{id}`: 32 hexadecimal digits, or the revision of a write. */
async function getTrace({ traces }: RouteContext, { rest }: HttpRequest): Promise<HttpReply> {
  const revision = /^\d{1,16}$/.test(rest) ? Number(rest) : undefined;
  const traceId = revision === undefined ? fromHex(parseTraceId(rest) ?? 'none') : noBytes;
  if (traceId === undefined) {
    throw badRequest('id', 'a trace has 32 hexadecimal digits, and a revision is a number');
  }
  const entry = revision === undefined ? undefined : { generation: 0, index: revision };
  const found = await traces.find({ traceId, entry, request: undefined, keep: false });
  if (found.spans.length > 0) return json(tracesJson(found));
  throw new KeychainError('TRACE_NOT_FOUND', `no process remembers ${rest}`);
}

function tracesJson({ spans, silent }: GetTraceResponse): string {
  // The kind of a span is a number of protobuf, and follows from its name.
  return JSON.stringify({ spans: spans.map(({ kind: _, ...span }) => span), silent });
}
