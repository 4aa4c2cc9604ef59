import { type Command, InvalidArgumentError } from 'commander';
import { type LogLevel, logLevels } from '../../telemetry/log-levels.js';
import { duration, flag, size } from './options.js';

/** The same on every process of a cluster, unless one process is to report more. */
export interface TelemetryFlags {
  readonly otlp?: string;
  readonly otlpProtocol: 'http' | 'grpc';
  readonly traceRatio?: number;
  readonly traceContent: number;
  readonly slow: number;
  readonly logLevel: LogLevel;
}

/** By default a write counts as slow from this many milliseconds on. */
const slowMsDefault = 500;

export function addTelemetryFlags(command: Command): Command {
  return command
    .addOption(
      flag('--otlp <url>', 'OpenTelemetry collector for traces: http://host:4318').argParser(
        collector,
      ),
    )
    .addOption(
      flag('--otlp-protocol <protocol>', 'protocol of the collector')
        .choices(['http', 'grpc'])
        .default('http'),
    )
    .addOption(
      flag(
        '--trace-ratio <part>',
        'share of the operations that are traced, 0 to 1; with --otlp all of them',
      ).argParser(ratio),
    )
    .addOption(
      flag('--trace-content <bytes>', 'bytes of keys and values that traces show; 0: neither')
        .argParser(size(0, 4_096))
        .default(0),
    )
    .addOption(
      flag('--slow <time>', 'a write that takes this long is always traced and logged')
        .argParser(duration)
        .default(slowMsDefault, '500ms'),
    )
    .addOption(
      flag('--log-level <level>', 'log level; `keychaindb log-level` changes it')
        .choices(logLevels)
        .default('info'),
    );
}

function collector(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url?.protocol !== 'http:' && url?.protocol !== 'https:') {
    throw new InvalidArgumentError('http://HOST:PORT is wanted.');
  }
  return text;
}

function ratio(text: string): number {
  const value = Number(text);
  if (text.trim() === '' || !(value >= 0 && value <= 1)) {
    throw new InvalidArgumentError('0 to 1 is wanted.');
  }
  return value;
}

/** The flags as arguments for another process. */
export function telemetryArgs(flags: TelemetryFlags): readonly string[] {
  const { otlp, otlpProtocol, traceRatio, traceContent, slow, logLevel } = flags;
  return [
    ...(otlp === undefined ? [] : ['--otlp', otlp, '--otlp-protocol', otlpProtocol]),
    ...(traceRatio === undefined ? [] : ['--trace-ratio', `${traceRatio}`]),
    ...(traceContent === 0 ? [] : ['--trace-content', `${traceContent}`]),
    ...(slow === slowMsDefault ? [] : ['--slow', `${slow}`]),
    ...(logLevel === 'info' ? [] : ['--log-level', logLevel]),
  ];
}
