import { toHex } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import {
  type GetLoadResponse,
  type GetTraceRequest,
  type GetTraceResponse,
  type SetLogLevelRequest,
  type SetLogLevelResponse,
  TelemetryService,
} from '../gen/keychaindb/v1/telemetry.js';
import { type Method, unary } from '../rpc/method.js';
import { type Load, reportedMax, sumOfLoads } from './load.js';
import type { Logger } from './log.js';
import { isLogLevel, type LogLevel, logLevels } from './log-levels.js';
import type { TelemetryPeers } from './peers.js';
import type { Span } from './span.js';
import { notedAmong, type Traces } from './traces.js';

export interface TelemetryServiceOptions {
  readonly id: string;
  /** Further ids that mean this process: those of its roles. */
  readonly names?: readonly string[];
  readonly log: Logger;
  readonly traces: Traces;
  /** Makes spans on request; a node makes them from its hop records. */
  readonly find?: ((request: GetTraceRequest) => Promise<readonly Span[]>) | undefined;
  /** Set if the process serves clients. */
  readonly load?: (() => Load) | undefined;
  /** Set at a proxy: the other processes of the cluster. */
  readonly others?: Pick<TelemetryPeers, 'getTrace' | 'getLoad' | 'setLogLevel'>;
  /** Set at a worker: the workers that share its id. */
  readonly siblings?: TelemetrySiblings | undefined;
}

/** Processes that count as one, this one included. */
export interface TelemetrySiblings {
  spansOf(traceId: string): Promise<readonly Span[]>;
  noted(slowMs: number): Promise<readonly Span[]>;
  setLogLevel(level: LogLevel): Promise<void>;
  /** Of each process; null: it has not answered. */
  loads(): Promise<readonly (Load | null)[]>;
}

/** The service that every process offers. */
export function telemetryMethods(options: TelemetryServiceOptions): readonly Method[] {
  return [
    unary(TelemetryService.getTrace, (_call, request) => getTrace(options, request)),
    unary(TelemetryService.setLogLevel, (_call, request) => setLogLevel(options, request)),
    unary(TelemetryService.getLoad, () => getLoad(options)),
  ];
}

/** A worker finds its own server among the others, too. */
export async function getLoad(options: TelemetryServiceOptions): Promise<GetLoadResponse> {
  const [own, elsewhere] = await Promise.all([ownLoad(options), options.others?.getLoad()]);
  const others = elsewhere?.processes.filter(({ process }) => process !== options.id) ?? [];
  return {
    processes: [...own.processes, ...others],
    silent: [...own.silent, ...(elsewhere?.silent ?? [])],
  };
}

async function ownLoad({ id, load, siblings }: TelemetryServiceOptions): Promise<GetLoadResponse> {
  if (load === undefined) return { processes: [], silent: [] };
  const loads = (await siblings?.loads().catch(() => [load(), null])) ?? [load()];
  const answered = loads.filter((each) => each !== null);
  const worker = { process: `a worker of ${id}`, why: 'it did not answer in time' };
  return {
    processes: [{ process: id, ...sumOfLoads(answered, reportedMax) }],
    silent: answered.length < loads.length ? [worker] : [],
  };
}

export async function getTrace(
  { traces, find, others, siblings }: TelemetryServiceOptions,
  request: GetTraceRequest,
): Promise<GetTraceResponse> {
  const asked = toHex(request.traceId);
  if (asked === '' && request.entry === undefined && request.request === undefined) {
    throw new KeychainError('BAD_REQUEST', 'trace_id: a trace, an entry or a request is wanted', {
      field: 'trace_id',
    });
  }
  if (asked !== '' && asked.length !== 32) {
    throw new KeychainError('BAD_REQUEST', 'trace_id: 16 bytes are wanted', { field: 'trace_id' });
  }
  const [made, elsewhere] = await Promise.all([find?.(request) ?? [], others?.getTrace(request)]);
  const traceId = asked || made[0]?.traceId || elsewhere?.spans[0]?.traceId || '';
  const remembered =
    traceId === ''
      ? []
      : // If the other workers don't answer, only this worker's spans are found.
        ((await siblings?.spansOf(traceId).catch(() => undefined)) ?? traces.spansOf(traceId));
  const known = new Set(remembered.map(nameOf));
  const fresh = made.filter((span) => !known.has(nameOf(span)));
  if (request.keep) for (const span of fresh) traces.record(span);
  const { server } = traces.own;
  const own = [...remembered, ...fresh].map((span) => (server ? { ...span, server } : span));
  return {
    spans: unique([...own, ...(elsewhere?.spans ?? [])]),
    silent: elsewhere?.silent ?? [],
  };
}

/** The newest requests of this process, and of those that count as one with it, that failed or were slow. */
export async function notedRequests(
  { traces, siblings }: Pick<TelemetryServiceOptions, 'traces' | 'siblings'>,
  slowMs: number,
): Promise<readonly Span[]> {
  if (siblings === undefined) return traces.noted(slowMs);
  const all = await siblings.noted(slowMs).catch(() => traces.noted(slowMs));
  return notedAmong(all, slowMs);
}

function nameOf({ instance, spanId }: Span): string {
  return `${instance}/${spanId}`;
}

function unique(spans: readonly Span[]): readonly Span[] {
  return [...new Map(spans.map((span) => [nameOf(span), span])).values()];
}

async function setLogLevel(
  { id, names = [], log, others, siblings }: TelemetryServiceOptions,
  request: SetLogLevelRequest,
): Promise<SetLogLevelResponse> {
  const { level, process } = request;
  if (!isLogLevel(level)) {
    throw new KeychainError('BAD_REQUEST', `level: "${level}" is none of ${logLevels.join(', ')}`, {
      field: 'level',
    });
  }
  if (process !== '' && process !== id && !names.includes(process)) {
    if (others !== undefined) return others.setLogLevel(request);
    throw new KeychainError('MEMBER_NOT_FOUND', `this is ${id}, not ${process}: ask a proxy`);
  }
  const before = log.level;
  log.level = level;
  log.info({ before, level }, 'the log level was changed');
  await siblings?.setLogLevel(level);
  return { process: id, before };
}
