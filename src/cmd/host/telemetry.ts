import { type Cancel, systemClock } from '../../base/clock.js';
import { version } from '../../base/version.js';
import { type AuditLog, startAuditLog } from '../../telemetry/audit-log.js';
import { CollectorExporter } from '../../telemetry/exporter.js';
import { type Logger, startLog } from '../../telemetry/log.js';
import { Metrics } from '../../telemetry/metrics.js';
import type { Instance } from '../../telemetry/span.js';
import { Traces } from '../../telemetry/traces.js';
import { WallTime } from '../../telemetry/wall-time.js';
import type { TelemetryFlags } from '../flags/telemetry-flags.js';
import { watchDescriptors } from './descriptors.js';

/** The log, traces and metrics of a process. */
export interface ProcessTelemetry {
  readonly own: Instance;
  readonly log: Logger;
  readonly audit: AuditLog;
  readonly traces: Traces;
  readonly metrics: Metrics;
  readonly wall: WallTime;
  /** Part of the operations that is traced if the caller hasn't decided. */
  readonly ratio: number;
  readonly slowMs: number;
  readonly contentBytes: number;
  /** Call this when the process listens: only then are the modules for exports loaded. */
  begin(): void;
  close(): Promise<void>;
}

/**
 * For one role of a process with several: spans and metrics name the role. The log, the memory of spans and their export are
 * those of the process, which begins and closes them.
 */
export function telemetryOfRole(
  shared: ProcessTelemetry,
  role: 'coordinator' | 'node' | 'proxy',
  id: string,
): ProcessTelemetry {
  const own = { service: `keychaindb-${role}`, instance: id };
  return {
    ...shared,
    own,
    metrics: shared.metrics.ofRole(own),
    begin: () => undefined,
    close: () => Promise.resolve(),
  };
}

/** @param worker the number of this process, if several processes share the id */
export function startTelemetry(
  role: 'coordinator' | 'node' | 'proxy' | 'server',
  id: string,
  flags: TelemetryFlags,
  worker?: number,
): ProcessTelemetry {
  const service = `keychaindb-${role}`;
  const own = { service, instance: worker === undefined ? id : `${id}/${worker}` };
  let lostLines = 0;
  const log = startLog(own, flags.logLevel, () => {
    lostLines += 1;
  });
  const { otlp, otlpProtocol, traceRatio, traceContent, slow } = flags;
  const exporter =
    otlp === undefined
      ? undefined
      : new CollectorExporter({
          url: otlp,
          protocol: otlpProtocol,
          own,
          version: version(),
          clock: systemClock,
          losing: (isLosing, why) => {
            if (isLosing) log.warn({ otlp, why }, 'spans are lost: the data path does not wait');
            else log.info({ otlp }, 'the collector takes spans again');
          },
        });
  let stopWatching: Cancel = () => undefined;
  const traces = new Traces(own, exporter);
  const metrics = Metrics.ofProcess({ service, instance: id }, version(), traces);
  metrics.counter(
    'keychaindb_log_lines_lost_total',
    'Lines of the log that could not be written.',
    () => lostLines,
  );
  return {
    own,
    log,
    audit: startAuditLog(log, systemClock),
    traces,
    metrics,
    wall: new WallTime(systemClock, performance.timeOrigin),
    ratio: traceRatio ?? (otlp === undefined ? 0 : 1),
    slowMs: slow,
    contentBytes: traceContent,
    begin: () => {
      stopWatching = watchDescriptors(systemClock, (text) => log.warn(text));
      exporter
        ?.begin()
        .catch((error: unknown) => log.error({ otlp }, `no spans go out: ${String(error)}`));
    },
    close: () => {
      stopWatching();
      return traces.close();
    },
  };
}
