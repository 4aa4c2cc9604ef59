import { type ChildProcess, spawn } from 'node:child_process';
import { constants } from 'node:fs';
import { access, open, writeFile } from 'node:fs/promises';
import { delimiter, join } from 'node:path';
import { pause, systemClock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { endChild } from './leftovers.js';
import { ask } from './tls.js';

/** A Jaeger that the demo runs. */
export interface Jaeger {
  /** Address of the collector: OTLP over HTTP. */
  readonly otlp: string;
  /** Address of the web page. */
  readonly page: string;
  stop(): Promise<void>;
}

type Ports = Readonly<Record<'otlpPort' | 'pagePort' | 'grpcPort', number>>;

/** Milliseconds until its page must answer. */
const readyMs = 20_000;
/** Milliseconds that it may take to end. */
const stopMs = 3_000;
const lookMs = 100;

/** `JAEGER_BIN`, or `jaeger` on the PATH; undefined if there is none. */
export async function findJaeger(env: NodeJS.ProcessEnv): Promise<string | undefined> {
  const named = env['JAEGER_BIN'];
  const places =
    named === undefined || named === ''
      ? (env['PATH'] ?? '').split(delimiter).map((dir) => join(dir, 'jaeger'))
      : [named];
  for (const place of places) {
    const isThere = await access(place, constants.X_OK).then(
      () => true,
      () => false,
    );
    if (isThere) return place;
  }
  return undefined;
}

/** Starts a Jaeger v2 with its store in memory. Rejects with BAD_REQUEST if no binary is found. */
export async function startJaeger(
  options: Ports & { readonly dir: string; readonly env: NodeJS.ProcessEnv },
): Promise<Jaeger> {
  const { dir, env, otlpPort, pagePort } = options;
  const binary = await findJaeger(env);
  if (binary === undefined) {
    throw new KeychainError(
      'BAD_REQUEST',
      '--jaeger: there is no `jaeger` (version 2) on the PATH: set JAEGER_BIN, or run one (monitoring/compose.yaml) and use --otlp http://127.0.0.1:4318',
      { flag: '--jaeger' },
    );
  }
  const config = join(dir, 'jaeger.yaml');
  await writeFile(config, jaegerConfig(options));
  const output = await open(join(dir, 'jaeger.log'), 'a');
  const child = spawn(binary, ['--config', config], { stdio: ['ignore', output.fd, output.fd] });
  await output.close();
  const page = `http://127.0.0.1:${pagePort}`;
  await answers(child, page, dir);
  const stop = (): Promise<void> => endChild(child, 'SIGTERM', stopMs);
  return { otlp: `http://127.0.0.1:${otlpPort}`, page, stop };
}

/** Configuration of Jaeger v2. Clock skew isn't adjusted: hops here are shorter than the adjustment would be. */
function jaegerConfig({ otlpPort, pagePort, grpcPort }: Ports): string {
  return `service:
  extensions: [jaeger_storage, jaeger_query]
  pipelines:
    traces:
      receivers: [otlp]
      processors: [batch]
      exporters: [jaeger_storage_exporter]
  telemetry:
    metrics:
      level: none
extensions:
  jaeger_query:
    storage:
      traces: memory
    max_clock_skew_adjust: 0s
    http:
      endpoint: 127.0.0.1:${pagePort}
    grpc:
      endpoint: 127.0.0.1:${grpcPort}
  jaeger_storage:
    backends:
      memory:
        memory:
          max_traces: 100000
receivers:
  otlp:
    protocols:
      http:
        endpoint: 127.0.0.1:${otlpPort}
processors:
  batch:
exporters:
  jaeger_storage_exporter:
    trace_storage: memory
`;
}

async function answers(child: ChildProcess, page: string, dir: string): Promise<void> {
  let failure: string | undefined;
  child.once('error', (error) => {
    failure = error.message;
  });
  child.once('exit', (code) => {
    failure = `it ended with exit code ${code}`;
  });
  const deadline = performance.now() + readyMs;
  while (performance.now() < deadline && failure === undefined) {
    if ((await ask(new URL(page).host, '/', {}, undefined)) !== undefined) return;
    await pause(systemClock, lookMs);
  }
  child.kill('SIGKILL');
  const why = failure ?? `its page did not answer within ${readyMs / 1_000} s`;
  throw new KeychainError('INTERNAL', `jaeger did not start: ${why}; look into ${dir}/jaeger.log`);
}
