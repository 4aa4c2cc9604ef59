import type { IOtlpExportDelegate } from '@opentelemetry/otlp-exporter-base';
import { ProtobufTraceSerializer } from '@opentelemetry/otlp-transformer';
import { pause, systemClock } from '../base/clock.js';
import { alsoForAddresses } from '../base/grpc-tls.js';
import { bypassHttpProxy } from '../base/http-proxy.js';
import { systemRandom } from '../base/random.js';
import type { Loss } from './exporter.js';
import type { CollectorSettings } from './otel-settings.js';
import { retryDelayMs } from './otlp-retry.js';

/** Takes an encoded request. */
type Delegate = IOtlpExportDelegate<Uint8Array>;

/** The way to a collector. */
export interface Transport {
  /** Resolves after the last retry. It never rejects. */
  send(request: Uint8Array): Promise<Loss | undefined>;
  close(): Promise<void>;
}

/**
 * OpenTelemetry's libraries send the requests, and read the standard variables for headers, compression and certificates. Unlike their
 * exporters, this one retries over gRPC, and reports the spans that a collector rejects.
 */
export async function connectToCollector(settings: CollectorSettings): Promise<Transport> {
  /** The library only logs a response. One request runs at a time, so this belongs to the present one. */
  let rejected: Loss | undefined;
  const delegate = await delegateOf(settings, (response) => {
    const { rejectedSpans: count = 0, errorMessage = '' } =
      ProtobufTraceSerializer.deserializeResponse(response).partialSuccess ?? {};
    const why = `the collector rejected ${count} spans: ${errorMessage.slice(0, reasonLengthMax)}`;
    if (count > 0) rejected = { count, why };
  });
  const send = async (request: Uint8Array): Promise<Loss | undefined> => {
    rejected = undefined;
    const error = await retried(delegate, request, settings);
    return error === undefined ? rejected : { why: error.message };
  };
  return {
    send: (request) => send(request).catch((thrown: unknown) => ({ why: String(thrown) })),
    close: () => delegate.shutdown(),
  };
}

/** Characters of a collector's reason that are logged. */
const reasonLengthMax = 600;
/** Milliseconds before the first retry. Each further one waits twice as long, with jitter. */
const retryMsFirst = 250;

/** The error of the last attempt. No retry begins after `requestMs`. */
async function retried(
  delegate: Delegate,
  request: Uint8Array,
  { protocol, requestMs }: CollectorSettings,
): Promise<Error | undefined> {
  const until = systemClock.monotonic() + requestMs;
  for (let backoffMs = retryMsFirst; ; backoffMs *= 2) {
    const error = await exported(delegate, request);
    const leastMs = error && protocol === 'grpc' ? retryDelayMs(error) : undefined;
    if (leastMs === undefined) return error;
    const delayMs = Math.max(leastMs, backoffMs * (0.8 + 0.4 * systemRandom.float()));
    if (systemClock.monotonic() + delayMs > until) return error;
    await pause(systemClock, delayMs);
  }
}

function exported(delegate: Delegate, request: Uint8Array): Promise<Error | undefined> {
  return new Promise((resolve) =>
    delegate.export(request, ({ code, error }) =>
      resolve(code === 0 ? undefined : (error ?? new Error('the collector refused'))),
    ),
  );
}

/** The library's own metrics are off: /metrics counts the spans. */
const uncounted = { name: 'span', countItems: () => 0 } as const;

async function delegateOf(
  { url, protocol, requestMs }: CollectorSettings,
  answered: (response: Uint8Array) => void,
): Promise<Delegate> {
  const serializer = {
    serializeRequest: (request: Uint8Array) => request,
    deserializeResponse: answered,
  };
  const given = { url, timeoutMillis: requestMs };
  if (protocol === 'grpc') {
    const grpc = await import('@opentelemetry/otlp-grpc-exporter-base');
    bypassHttpProxy(url);
    const options = grpc.convertLegacyOtlpGrpcOptions(given, 'TRACES');
    const path = '/opentelemetry.proto.collector.trace.v1.TraceService/Export';
    return grpc.createOtlpGrpcExportDelegate(
      { ...options, credentials: () => alsoForAddresses(options.credentials()) },
      serializer,
      '',
      uncounted,
      undefined,
      'TraceExportService',
      path,
    );
  }
  const http = await import('@opentelemetry/otlp-exporter-base/node-http');
  const headers = { 'Content-Type': 'application/x-protobuf' };
  const options = http.convertLegacyHttpOptions(given, 'TRACES', 'v1/traces', headers);
  return http.createOtlpHttpExportDelegate(options, serializer, '', uncounted, undefined);
}
