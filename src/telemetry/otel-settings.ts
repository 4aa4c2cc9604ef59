import type { Sampler } from './sampler.js';

/*
 * Decides from the flags and OpenTelemetry's standard variables whether and where a process exports its spans. A flag wins over a
 * variable. As the specification asks, an empty variable counts as absent, and an invalid one is reported and ignored. The exporter's
 * library reads the variables for headers, compression, certificates and the resource.
 */

export interface TracingFlags {
  readonly otlp?: string | undefined;
  readonly otlpProtocol?: 'http' | 'grpc' | undefined;
  readonly traceRatio?: number | undefined;
}

export interface CollectorSettings {
  readonly url: string;
  readonly protocol: 'http' | 'grpc';
  /** Milliseconds that the collector may take for one request. */
  readonly requestMs: number;
  /** Milliseconds until a batch that is not full goes out. */
  readonly delayMs: number;
  /** Spans in one request. */
  readonly batchMax: number;
  /** Spans that may wait, including those under way. Further ones are dropped and counted. */
  readonly queueMax: number;
}

export interface TracingSettings {
  /** Undefined: nothing is exported. */
  readonly collector: CollectorSettings | undefined;
  readonly sampler: Sampler;
  readonly warnings: readonly string[];
}

export function tracingSettings(
  flags: TracingFlags,
  env: Readonly<Record<string, string | undefined>>,
): TracingSettings {
  const variables = new Variables(env);
  const { warnings } = variables;
  const off = (): TracingSettings => {
    const sampler = { ratio: flags.traceRatio ?? 0, followsCaller: true };
    return { collector: undefined, sampler, warnings };
  };
  const endpoint = variables.ofExporter('ENDPOINT');
  const exporters =
    variables
      .text('OTEL_TRACES_EXPORTER')
      ?.toLowerCase()
      .split(/\s*,\s*/) ?? [];
  const isOn =
    flags.otlp !== undefined ||
    exporters.includes('otlp') ||
    (flags.traceRatio !== undefined && variables.text(endpoint) !== undefined);
  const isDisabled = variables.text('OTEL_SDK_DISABLED')?.toLowerCase() === 'true';
  if (isDisabled || exporters.includes('none')) {
    const cause = isDisabled ? 'OTEL_SDK_DISABLED is true' : 'OTEL_TRACES_EXPORTER is none';
    if (flags.otlp !== undefined) warnings.push(`--otlp has no effect, because ${cause}`);
    return off();
  }
  if (!isOn) {
    // Platforms set the endpoint for every process, and tracing every request costs CPU.
    if (variables.text(endpoint) !== undefined)
      warnings.push(
        `${endpoint} is set, but tracing is off: to send traces there, set --trace-ratio or OTEL_TRACES_EXPORTER=otlp`,
      );
    return off();
  }
  const sampler = samplerOf(flags, variables);
  if (sampler.ratio === 0 && !sampler.followsCaller) return off();
  const collector = collectorOf(flags, variables);
  return collector === undefined ? off() : { collector, sampler, warnings };
}

const samplers = ['always_on', 'always_off', 'traceidratio'].flatMap((name) => [
  name,
  `parentbased_${name}`,
]);

function samplerOf({ traceRatio }: TracingFlags, variables: Variables): Sampler {
  if (traceRatio !== undefined) return { ratio: traceRatio, followsCaller: true };
  const name = variables.choice('OTEL_TRACES_SAMPLER', samplers) ?? 'parentbased_always_on';
  const followsCaller = name.startsWith('parentbased_');
  if (name.endsWith('always_on')) return { ratio: 1, followsCaller };
  if (name.endsWith('always_off')) return { ratio: 0, followsCaller };
  const isRatio = (ratio: number): boolean => ratio >= 0 && ratio <= 1;
  const ratio = variables.number('OTEL_TRACES_SAMPLER_ARG', 'a number from 0 to 1', isRatio);
  return { ratio: ratio ?? 1, followsCaller };
}

function collectorOf(flags: TracingFlags, variables: Variables): CollectorSettings | undefined {
  const named =
    flags.otlpProtocol ??
    variables.choice(variables.ofExporter('PROTOCOL'), ['grpc', 'http/protobuf']);
  const protocol = named === 'grpc' ? 'grpc' : 'http';
  const url =
    flags.otlp === undefined
      ? urlOfVariables(protocol, variables)
      : urlOfFlag(protocol, flags.otlp);
  if (url === undefined) return undefined;
  const queueMax = variables.count('OTEL_BSP_MAX_QUEUE_SIZE') ?? 16_384;
  return {
    url,
    protocol,
    requestMs: variables.count(variables.ofExporter('TIMEOUT')) ?? 5_000,
    delayMs: variables.count('OTEL_BSP_SCHEDULE_DELAY') ?? 1_000,
    // A request costs as much as several hundred spans.
    batchMax: Math.min(queueMax, variables.count('OTEL_BSP_MAX_EXPORT_BATCH_SIZE') ?? 1_024),
    queueMax,
  };
}

function urlOfFlag(protocol: 'http' | 'grpc', url: string): string {
  const isWhole = protocol === 'grpc' || new URL(url).pathname.endsWith('/v1/traces');
  return isWhole ? url : withTracesPath(url);
}

function urlOfVariables(protocol: 'http' | 'grpc', variables: Variables): string | undefined {
  const name = variables.ofExporter('ENDPOINT');
  const url = variables.text(name) ?? `http://localhost:${protocol === 'grpc' ? 4317 : 4318}`;
  const isUrl = /^https?:\/\//i.test(url) && URL.canParse(url);
  if (protocol === 'grpc' && (isUrl || /^[\w.:[\]-]+$/.test(url))) return url;
  if (isUrl) return name.includes('TRACES') ? url : withTracesPath(url);
  variables.warnings.push(`tracing is off, because ${name} is no URL such as http://host:4318`);
  return undefined;
}

function withTracesPath(base: string): string {
  const url = new URL(base);
  url.pathname = url.pathname.replace(/\/?$/, '/v1/traces');
  return url.href;
}

class Variables {
  readonly warnings: string[] = [];
  readonly #env: Readonly<Record<string, string | undefined>>;

  constructor(env: Readonly<Record<string, string | undefined>>) {
    this.#env = env;
  }

  text(name: string): string | undefined {
    return this.#env[name]?.trim() || undefined;
  }

  /** The variable that decides a setting of the exporter: the one for traces if it is set, else the one for all signals. */
  ofExporter(setting: string): string {
    const own = `OTEL_EXPORTER_OTLP_TRACES_${setting}`;
    return this.text(own) === undefined ? `OTEL_EXPORTER_OTLP_${setting}` : own;
  }

  choice(name: string, choices: readonly string[]): string | undefined {
    const text = this.text(name)?.toLowerCase();
    if (text === undefined || choices.includes(text)) return text;
    return this.#ignore(name, `one of ${choices.join(', ')}`);
  }

  number(name: string, wanted: string, isValid: (value: number) => boolean): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    return isValid(Number(text)) ? Number(text) : this.#ignore(name, wanted);
  }

  count(name: string): number | undefined {
    const isCount = (value: number): boolean => value > 0 && (value | 0) === value;
    return this.number(name, 'a whole number from 1 to 2147483647', isCount);
  }

  #ignore(name: string, wanted: string): undefined {
    this.warnings.push(`${name}=${this.text(name)} is ignored: ${wanted} is wanted`);
    return undefined;
  }
}
