import { noBytes } from '../base/bytes.js';
import { statusNumber } from '../base/errors.js';
import { detailIn, detailsHeader, fieldsIn, numberIn } from '../base/message-fields.js';

/* Which failures of OTLP over gRPC are retried, by OpenTelemetry's specification. Its library retries only over HTTP. */

/** CANCELLED, DEADLINE_EXCEEDED, ABORTED, OUT_OF_RANGE, UNAVAILABLE and DATA_LOSS. */
const retriedCodes: ReadonlySet<unknown> = new Set([1, 4, 10, 11, 14, 15]);

interface GrpcError {
  readonly code?: number;
  readonly metadata?: { get(name: string): readonly unknown[] };
}

/** The least milliseconds before the request may be sent again. Undefined: it must not be. */
export function retryDelayMs(error: Error): number | undefined {
  const { code, metadata } = error as GrpcError;
  const [status] = metadata?.get(detailsHeader) ?? [];
  const askedMs = status instanceof Uint8Array ? askedDelayMs(status) : undefined;
  if (retriedCodes.has(code)) return askedMs ?? 0;
  // Without RetryInfo, this code means that the collector will never take the request.
  return code === statusNumber.RESOURCE_EXHAUSTED ? askedMs : undefined;
}

/** Reads google.rpc.RetryInfo {1: Duration {1: seconds, 2: nanos}}. */
function askedDelayMs(status: Uint8Array): number | undefined {
  try {
    const info = detailIn(status, 'type.googleapis.com/google.rpc.RetryInfo');
    if (info === undefined) return undefined;
    const [delay = noBytes] = fieldsIn(info, 1);
    return numberIn(delay, 1) * 1_000 + numberIn(delay, 2) / 1e6;
  } catch {
    return undefined;
  }
}
