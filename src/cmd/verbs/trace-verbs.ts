import { toHex } from '../../base/bytes.js';
import { pause, systemClock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { systemRandom } from '../../base/random.js';
import { say } from '../../base/terminal-text.js';
import type { GetTraceResponse, KeychainClient, PutResponse } from '../../client/client.js';
import { servingOf } from '../../model/view.js';
import { contextOf, formatTraceparent, parseTraceId } from '../../rpc/streams/trace-context.js';
import { jaegerJson } from '../../telemetry/jaeger-json.js';
import { logLevels } from '../../telemetry/log-levels.js';
import type { Span } from '../../telemetry/span.js';
import { SpanKind, spanOf } from '../../telemetry/span.js';
import { waterfall } from '../../telemetry/waterfall.js';
import { print, terminalWidth } from '../terminal/output.js';
import type { ClientFlags } from './client-command.js';
import { clientCommand } from './client-command.js';

export const trace = clientCommand('trace', {
  help: 'Draw a trace that the processes still remember.',
  examples: ['trace 3711'],
  args: {
    '<id>': { help: 'Name a trace by its 32 hexadecimal digits, or a write by its revision.' },
  },
  flags: { '--attributes': { help: 'Show the attributes of the spans.', default: false } },
  async run(client, { id }, { output, attributes }) {
    const isRevision = /^\d{1,16}$/.test(id);
    const wanted = isRevision ? Number(id) : parseTraceId(id);
    if (wanted === undefined) {
      const message = 'a trace has 32 hexadecimal digits; a revision is a number';
      throw new KeychainError('BAD_REQUEST', `id: "${id}" is neither: ${message}`, { field: 'id' });
    }
    const { spans, silent } = await client.trace(wanted);
    for (const name of silent) say(`${name} could not be asked for its part of the trace`);
    if (spans.length === 0) {
      const what = isRevision ? `the write of revision ${id}` : `trace ${id}`;
      const message = `no process remembers ${what}: a node remembers its newest 4,096 group commits, a process its newest 8,192 spans`;
      throw new KeychainError('TRACE_NOT_FOUND', message);
    }
    const width = terminalWidth();
    print(output === 'json' ? jaegerJson(spans) : waterfall(spans, { width, attributes }));
  },
});

export const logLevel = clientCommand('log-level', {
  help: 'Change the log level of a running process.',
  examples: ['log-level debug --process s2'],
  args: { '<level>': { help: `The level is one of ${logLevels.join(', ')}.` } },
  flags: {
    '--process <id>': {
      help: 'Change the level of this process. The default is the one that answers.',
    },
  },
  async run(client, { level }, flags) {
    const { process, before } = await client.setLogLevel(level, flags.process);
    const json = JSON.stringify({ process, before, level });
    print(flags.output === 'json' ? json : `${process}: ${before} → ${level}`);
  },
});

/** Sends a put with a trace of its own, and draws the trace. */
export async function drawPut(
  client: KeychainClient,
  { output }: ClientFlags,
  put: (traceparent: string) => Promise<PutResponse>,
): Promise<void> {
  const id = toHex(systemRandom.bytes(16));
  const spanId = toHex(systemRandom.bytes(8));
  const from = performance.timeOrigin + performance.now();
  const response = await put(formatTraceparent(contextOf(id, spanId, true))).catch((error) => {
    say(`what is known of the write: keychaindb trace ${id}`);
    throw error;
  });
  const own: Span = spanOf(
    { service: 'keychaindb-cli', instance: 'cli' },
    {
      traceId: id,
      spanId,
      name: 'keychaindb put',
      kind: SpanKind.CLIENT,
      startUs: from * 1_000,
      endUs: (performance.timeOrigin + performance.now()) * 1_000,
    },
  );
  const { members } = await client.members();
  const serving = servingOf({ members }).length;
  const { spans, silent } = await wholeTrace(client, id, serving);
  if (output === 'json') print(jaegerJson([own, ...spans]));
  else {
    print(`revision ${response.revision}`);
    print(waterfall([own, ...spans], { width: terminalWidth() }));
  }
  for (const name of silent) say(`${name} could not be asked for its part of the trace`);
}

/** Longest time, in milliseconds, to wait for the spans of every serving node. */
const wholeTraceMs = 2_000;
/** Milliseconds between two looks. */
const lookMs = 50;

/** Nodes report their spans a moment after the answer: wait for a while until all serving nodes have. */
async function wholeTrace(
  client: KeychainClient,
  id: string,
  serving: number,
): Promise<GetTraceResponse> {
  const until = performance.now() + wholeTraceMs;
  for (;;) {
    const found = await client.trace(id);
    const hops = found.spans.filter(({ name }) => name === 'chain.write' || name === 'chain.apply');
    if (hops.length >= serving || performance.now() > until) return found;
    await pause(systemClock, lookMs);
  }
}
