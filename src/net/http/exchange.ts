import type { EventEmitter } from 'node:events';
import type { IncomingHttpHeaders } from 'node:http';
import type { Socket } from 'node:net';
import type { Writable } from 'node:stream';

/* A request and its response, as routes see them. Node's classes fit for HTTP/1.1, and those of over-http2.ts for HTTP/2. */

/** Emits `data`, `end` and `aborted`. */
export interface HttpMessage extends EventEmitter {
  readonly method?: string | undefined;
  readonly url?: string | undefined;
  readonly httpVersion: string;
  readonly headers: IncomingHttpHeaders;
  readonly socket: Socket;
  /** The router has taken the connection from Node's server, because the request asks for a WebSocket. */
  readonly upgrade?: boolean;
  readonly complete: boolean;
  readonly readableFlowing: boolean | null;
  /** Slows the client down. Over HTTP/2 the bytes of the open window still come. @param isCrowded as in `RequestMemory` */
  pause(isCrowded?: boolean): unknown;
  resume(): unknown;
}

export interface HttpResponse extends Writable {
  readonly req: HttpMessage;
  readonly headersSent: boolean;
  /** Its `bytesWritten` grows with each write of this response. */
  readonly socket: { readonly bytesWritten: number } | null;
  setHeader(name: string, value: string): unknown;
  writeHead(status: number, headers?: Record<string, string | number>): this;
  /** Calls back if the client takes nothing for so long. */
  setTimeout(milliseconds: number, callback: () => void): this;
}
