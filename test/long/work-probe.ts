/*
 * Loaded into a server with `node --import`. On the socket DATA_DIR.probe it answers `?` with a line of `Totals`, and `c` with `Calls`.
 * V8 optimizes nothing here: its escape analysis would let the allocated bytes depend on how warm the code is.
 */
import fs from 'node:fs';
import { Session } from 'node:inspector';
import { syncBuiltinESMExports } from 'node:module';
import { createServer } from 'node:net';
import { setFlagsFromString } from 'node:v8';
import { isMainThread } from 'node:worker_threads';
import { isFrameKind } from '../../src/net/frames/connection.js';

export interface Totals {
  /** Writes to the sockets of other servers, and their bytes. */
  readonly messages: number;
  readonly sentBytes: number;
  /** These two fall at a garbage collection. */
  readonly heapBytes: number;
  readonly bufferBytes: number;
}

/** By function: how often it was called since the last question. Node's own JavaScript counts, too. */
export type Calls = Readonly<Record<string, number>>;

/** Starts V8's precise coverage. A session within the thread answers at once. */
function countCalls(): () => Calls {
  const session = new Session();
  session.connect();
  session.post('Profiler.enable');
  session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: false });
  return () => {
    const calls: Record<string, number> = {};
    session.post('Profiler.takePreciseCoverage', (_, { result }) => {
      for (const { url, functions } of result.filter(({ url }) => url !== import.meta.url)) {
        for (const {
          functionName,
          ranges: [whole],
        } of functions) {
          if (whole?.count) calls[`${functionName} ${url} ${whole.startOffset}`] = whole.count;
        }
      }
    });
    return calls;
  };
}

function flag(name: string): string {
  return process.argv[process.argv.indexOf(`--${name}`) + 1] ?? '';
}

if (isMainThread) {
  setFlagsFromString('--no-opt');
  setFlagsFromString('--no-maglev');
  let [messages, sentBytes] = [0, 0];
  const { writevSync } = fs;
  fs.writevSync = (fd, parts) => {
    const bytes = writevSync(fd, parts);
    // Clients get HTTP/2, which begins with another byte.
    if (isFrameKind((parts[0] as Uint8Array)[0])) {
      messages += 1;
      sentBytes += bytes;
    }
    return bytes;
  };
  syncBuiltinESMExports();
  const takeCalls = countCalls();
  const probe = createServer((socket) => {
    socket.on('data', (question) => {
      const { heapUsed: heapBytes, arrayBuffers: bufferBytes } = process.memoryUsage();
      const totals: Totals = { messages, sentBytes, heapBytes, bufferBytes };
      socket.write(`${JSON.stringify(String(question) === 'c' ? takeCalls() : totals)}\n`);
    });
  });
  probe.listen(`${flag('data-dir')}.probe`).unref();
}
