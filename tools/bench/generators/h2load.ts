import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { grpcFrame } from '../protocols/frame.js';
import { type Generated, secondsOf, spread, together, wholeSeconds } from './generator.js';
import { runTools } from './tool.js';

/* h2load (nghttp2): a closed loop that repeats one message over HTTP/2, and needs little CPU of its own. */

export interface H2loadPlan {
  /** host:port; one h2load for each, side by side. */
  readonly addresses: readonly string[];
  readonly path: string;
  /** One message, or one for each address. */
  readonly message: Uint8Array | readonly Uint8Array[];
  /** Total over all addresses. */
  readonly connections: number;
  /** Calls in flight on each connection. */
  readonly streams: number;
  readonly seconds: number;
  /** The load begins so many seconds earlier, and the answers of that time are not counted. */
  readonly leadSeconds?: number;
  /** The addresses have TLS, and want no certificate. */
  readonly isSecure?: boolean;
}

export async function h2load(plan: H2loadPlan): Promise<Generated> {
  const dir = await mkdtemp(join(tmpdir(), 'keychaindb-h2load-'));
  try {
    const messages = plan.message instanceof Uint8Array ? [plan.message] : plan.message;
    const bodyOf = (i: number): string => join(dir, `${i % messages.length}`);
    await Promise.all(messages.map((message, i) => writeFile(bodyOf(i), grpcFrame(message))));
    const connections = spread(plan.connections, plan.addresses.length);
    const [outputs, cpuMs] = await runTools(
      plan.addresses.map((address, i) => h2loadLine(plan, address, connections[i] ?? 1, bodyOf(i))),
    );
    return { ...together(outputs.map(h2loadReport)), cpuMs };
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}

export function h2loadLine(
  { path, streams, seconds, leadSeconds, isSecure = false }: H2loadPlan,
  address: string,
  connections: number,
  body: string,
): readonly string[] {
  return [
    ...[
      'h2load',
      '-t',
      '1',
      '-c',
      `${connections}`,
      '-m',
      `${streams}`,
      '-D',
      wholeSeconds(seconds),
    ],
    ...(leadSeconds === undefined ? [] : [`--warm-up-time=${wholeSeconds(leadSeconds)}`]),
    ...['-d', body, '-H', 'content-type: application/grpc', '-H', 'te: trailers'],
    // Otherwise a server that has HTTP/1.1, too, takes that.
    ...(isSecure ? ['--npn-list=h2'] : []),
    `http${isSecure ? 's' : ''}://${address}${path}`,
  ];
}

/** Parses the summary that h2load prints at its end. */
export function h2loadReport(text: string): Generated {
  const seconds = /finished in ([\d.]+)(us|ms|s|m)\b/.exec(text);
  const requests = /requests: .*?(\d+) succeeded, (\d+) failed, (\d+) errored/.exec(text);
  if (seconds === null || requests === null) {
    throw new Error(`h2load said something else: ${text.slice(-300)}`);
  }
  return {
    seconds: secondsOf(seconds[1], seconds[2]),
    cpuMs: 0,
    answered: Number(requests[1]),
    // "failed" counts the errored ones too.
    failed: Number(requests[2]),
  };
}
