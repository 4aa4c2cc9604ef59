import { type Clock, every } from '../../base/clock.js';
import type { Outlet } from '../../rpc/streams/send-window.js';
import type { HttpMessage, HttpResponse } from './exchange.js';

/*
 * A reverse proxy harms an endless answer in two ways. It buffers the answer, so that events arrive late or never, and it closes
 * a silent connection: nginx and most load balancers do so after 60 s.
 */

/** A stream is silent for at most twice this time. */
export const heartbeatMs = 15_000;

/** Sends the headers of a stream, unless they were sent already. */
export function beginStream(response: HttpResponse, contentType: string): void {
  if (response.headersSent) return;
  response.writeHead(200, {
    'content-type': contentType,
    'cache-control': 'no-store',
    'x-accel-buffering': 'no',
  });
}

/** All that waits in a response counts as one message. */
export function outletOf(response: HttpResponse): Outlet {
  let [isClosed, wake] = [false, (): void => undefined];
  response.on('drain', () => wake());
  response.on('close', () => {
    isClosed = true;
    wake();
  });
  return {
    get queued() {
      return Number(response.writableNeedDrain);
    },
    get isClosed() {
      return isClosed;
    },
    drained: () =>
      new Promise((resolve) => {
        wake = resolve;
        if (isClosed || !response.writableNeedDrain) resolve();
      }),
  };
}

/** Writes a heartbeat whenever a stream that has begun was silent for a whole interval. */
export function sendHeartbeats(response: HttpResponse, clock: Clock, text: () => string): void {
  let bytesWritten: number | undefined;
  const stop = every(clock, heartbeatMs, () => {
    const isIdle = response.headersSent && !response.writableEnded && response.writableLength === 0;
    if (isIdle && response.socket?.bytesWritten === bytesWritten) response.write(text());
    bytesWritten = response.socket?.bytesWritten;
  });
  response.on('close', stop);
}

/** By default nginx adds no header to a request, but it sends HTTP/1.0. */
export function isProxied({ httpVersion, headers }: HttpMessage): boolean {
  const names = ['via', 'forwarded', 'x-forwarded-for', 'x-real-ip'];
  return httpVersion === '1.0' || names.some((name) => name in headers);
}
