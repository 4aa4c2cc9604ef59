import type { GetTraceRequest, GetTraceResponse } from '../../gen/keychaindb/v1/telemetry.js';
import type { Span } from '../../telemetry/span.js';

/** Finds what the processes of the cluster remember of requests. */
export interface TraceReader {
  find(request: GetTraceRequest): Promise<GetTraceResponse>;
  /** The newest requests that failed or were slow, of this server. */
  noted(): Promise<readonly Span[]>;
}
