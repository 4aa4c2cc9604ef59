import { type Cancel, systemClock } from '../../base/clock.js';
import { version } from '../../base/version.js';
import type { ProcessTelemetry } from '../../server/host.js';
import { startAuditLog } from '../../telemetry/audit-log.js';
import { CollectorExporter } from '../../telemetry/exporter.js';
import { startLog } from '../../telemetry/log.js';
import { Metrics } from '../../telemetry/metrics.js';
import { Traces } from '../../telemetry/traces.js';
import { WallTime } from '../../telemetry/wall-time.js';
import type { TelemetryFlags } from '../flags/role-flags.js';
import { watchDescriptors } from './descriptors.js';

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
