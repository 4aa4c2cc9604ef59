import { ProtobufTraceSerializer } from '@opentelemetry/otlp-transformer';
import { detectResources, envDetector, resourceFromAttributes } from '@opentelemetry/resources';
import { NodeSDK } from '@opentelemetry/sdk-node';
import { BatchSpanProcessor, type ReadableSpan, type SpanExporter } from '@opentelemetry/sdk-trace';
import type { Sdk, Sent } from './exporter.js';
import type { CollectorSettings } from './otel-settings.js';
import { endedSpan, resourceOf } from './otlp.js';
import { connectToCollector, type Transport } from './otlp-transport.js';
import type { Instance } from './span.js';

/** Collectors refuse more than 4 MiB over gRPC. */
const requestBytesMax = 3 << 20;
/** The longest timer of Node. The transport has a timeout of its own, and the SDK must not begin a second request beside it. */
const neverMs = 2 ** 31 - 1;

/** Starts OpenTelemetry's SDK, which batches the spans of this process and exports them. @param version of this program */
export async function startSdk(
  settings: CollectorSettings,
  { own, version }: { readonly own: Instance; readonly version: string },
  sent: Sent,
): Promise<Sdk> {
  // The default detectors would send the command line.
  const detected = detectResources({ detectors: [envDetector] });
  const resource = resourceFromAttributes(resourceOf(own, version)).merge(detected);
  const processor = new BatchSpanProcessor({
    exporter: exporterOver(await connectToCollector(settings), sent),
    maxExportBatchSize: settings.batchMax,
    maxQueueSize: settings.queueMax,
    scheduledDelayMillis: settings.delayMs,
    exportTimeoutMillis: neverMs,
  });
  const sdk = new NodeSDK({
    resource,
    autoDetectResources: false,
    spanProcessors: [processor],
    // The context of a trace travels in our messages. A context manager would slow every promise.
    contextManager: null as never,
    textMapPropagator: null,
    metricReaders: [],
    logRecordProcessors: [],
  });
  sdk.start();
  const scope = { name: 'keychaindb', version };
  return {
    record: (span) => processor.onEnd(endedSpan(span, resource, scope)),
    close: () => sdk.shutdown(),
  };
}

function exporterOver(transport: Transport, sent: Sent): SpanExporter {
  const send = async (spans: ReadableSpan[]): Promise<void> => {
    const request = ProtobufTraceSerializer.serializeRequest(spans) ?? new Uint8Array();
    if (request.byteLength <= requestBytesMax || spans.length === 1)
      return sent(spans.length, await transport.send(request));
    const half = Math.floor(spans.length / 2);
    await send(spans.slice(0, half));
    await send(spans.slice(half));
  };
  // At its shutdown the SDK exports without waiting for the request that runs.
  let last = Promise.resolve();
  return {
    export(spans, done) {
      // `sent` has the losses. The SDK could do nothing about them.
      last = last.then(() => send(spans)).then(() => done({ code: 0 }));
    },
    shutdown: () => last.then(() => transport.close()),
  };
}
