/*
 * Loaded into a server with `node --import`. It answers each byte on the socket DATA_DIR.probe with one line of `Totals`.
 * V8 optimizes nothing here: its escape analysis would let the allocated bytes depend on how warm the code is.
 */
import { createServer, Socket } from 'node:net';
import { setFlagsFromString } from 'node:v8';
import { isMainThread } from 'node:worker_threads';

export interface Totals {
  /** Writes to the sockets of other servers, and their bytes. */
  readonly messages: number;
  readonly sentBytes: number;
  /** These two fall at a garbage collection. */
  readonly heapBytes: number;
  readonly bufferBytes: number;
}

function flag(name: string): string {
  return process.argv.find((word) => word.startsWith(`--${name}=`))?.split('=')[1] ?? '';
}

if (isMainThread) {
  setFlagsFromString('--no-opt');
  setFlagsFromString('--no-maglev');
  const clientPort = Number(flag('listen').split(':')[1]);
  let [messages, sentBytes] = [0, 0];
  for (const method of ['_write', '_writev'] as const) {
    const write = Socket.prototype[method] as (...args: unknown[]) => void;
    Socket.prototype[method] = function (this: Socket, ...args: unknown[]): void {
      if (this.localPort !== undefined && this.localPort !== clientPort) {
        messages += 1;
        sentBytes += this.writableLength;
      }
      write.apply(this, args);
    };
  }
  const probe = createServer((socket) => {
    socket.on('data', () => {
      const { heapUsed: heapBytes, arrayBuffers: bufferBytes } = process.memoryUsage();
      const totals: Totals = { messages, sentBytes, heapBytes, bufferBytes };
      socket.write(`${JSON.stringify(totals)}\n`);
    });
  });
  probe.listen(`${flag('data-dir')}.probe`).unref();
}
