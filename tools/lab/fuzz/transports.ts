import { Agent, type IncomingHttpHeaders, request } from 'node:http';
import { type ClientHttp2Session, connect, constants } from 'node:http2';
import { addressOf } from '../../../src/base/address.js';
import { hangUp } from '../base/hang-up.js';
import { grpcFrame } from '../http2/client-frames.js';

/** `unknown`: a wait was cancelled, or the time was up, so the request may have changed something. */
export interface Outcome {
  readonly type: 'answered' | 'refused' | 'unknown' | 'fault';
  readonly text: string;
}

export interface Exchange {
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array | undefined;
  /** A stream or a lock may rightly stay silent, so it is cancelled early. */
  readonly mayWait: boolean;
}

export const waitMs = 250;
/** Longer than the longest deadline. */
export const silenceMs = 70_000;

/** Streams carry the errors of their requests in their messages. */
const faultInBody = /INTERNAL|"code":(13|15)\b|code = Internal/;

/** Raw HTTP/1.1 and gRPC to one address. All calls of gRPC share one connection, which must outlast them. */
export class Transports {
  readonly #address: string;
  readonly #agent = new Agent({ keepAlive: true, timeout: 30_000 });
  readonly #session: ClientHttp2Session;

  constructor(address: string) {
    this.#address = address;
    this.#session = connect(`http://${address}`, { maxSessionMemory: 1_000 }).on(
      'error',
      () => undefined,
    );
  }

  http(method: string, { path, headers, body, mayWait }: Exchange): Promise<Outcome> {
    return new Promise((resolve) => {
      const all = { ...headers, ...(body && { 'content-length': body.length }) };
      const sent = request({
        ...addressOf(this.#address),
        method,
        path,
        headers: all,
        agent: this.#agent,
      });
      const end = ending(resolve, mayWait, () => sent.destroy());
      // A server refuses a request that is too large without reading it, and the reset may overtake its answer.
      const isLarge = path.length > 60_000 || (body?.length ?? 0) > 1 << 20;
      sent.on('error', ({ message }) => end(isLarge ? 'unknown' : 'fault', message));
      sent.end(body).on('response', (response) => {
        const { statusCode: code = 0 } = response;
        let text = '';
        response.on('error', ({ message }) => end('fault', message));
        response.on('data', (chunk: Buffer) => {
          text = chunk.toString('latin1', 0, 300);
          if (mayWait && faultInBody.test(text)) end('fault', text);
        });
        response.on('end', () => {
          const isFault = code === 500 && !text.includes('"code":2,');
          const failure = isFault ? 'fault' : code > 501 ? 'unknown' : 'refused';
          end(code < 400 ? 'answered' : failure, `${code} ${text}`);
        });
      });
    });
  }

  grpc({ path, headers, body, mayWait }: Exchange): Promise<Outcome> {
    if (this.#session.closed || this.#session.destroyed)
      return Promise.resolve({ type: 'fault', text: 'the connection was closed' });
    return new Promise((resolve) => {
      const stream = this.#session.request({
        ...headers,
        ':method': 'POST',
        ':path': path,
        'content-type': 'application/grpc',
        te: 'trailers',
      });
      const end = ending(resolve, mayWait, () => stream.close(constants.NGHTTP2_CANCEL));
      const ended = ({ 'grpc-status': code, 'grpc-message': text }: IncomingHttpHeaders): void => {
        if (code === undefined) return;
        end(typeOfStatus(Number(code)), `${code} ${text}`);
        setImmediate(() => stream.close());
      };
      stream
        .on('response', ended)
        .on('trailers', ended)
        .on('error', () => undefined);
      stream.on('close', () => end('fault', `the stream was reset with code ${stream.rstCode}`));
      stream.on('data', (chunk: Buffer) => {
        if (mayWait && faultInBody.test(chunk.toString('latin1')))
          end('fault', chunk.toString('latin1', 0, 300));
      });
      if (body !== undefined) stream.write(grpcFrame(body));
      // Our watches would end with the stream, before a node has seen them.
      if (!path.endsWith('/Watch')) stream.end();
    });
  }

  close(): void {
    this.#agent.destroy();
    void hangUp(this.#session);
  }
}

/** INTERNAL and DATA_LOSS are faults; etcd's elections refuse with UNKNOWN; DEADLINE_EXCEEDED and UNAVAILABLE leave the outcome open. */
export function typeOfStatus(code: number): Outcome['type'] {
  if (code === 0) return 'answered';
  if ([13, 15].includes(code)) return 'fault';
  return [4, 14].includes(code) ? 'unknown' : 'refused';
}

/** Returns the function that reports the outcome; only its first call counts. */
export function ending(
  resolve: (outcome: Outcome) => void,
  mayWait: boolean,
  cancel: () => void,
): (type: Outcome['type'], text: string) => void {
  const timer = setTimeout(
    () => {
      resolve({ type: mayWait ? 'unknown' : 'fault', text: 'no answer' });
      cancel();
    },
    mayWait ? waitMs : silenceMs,
  );
  return (type, text) => {
    clearTimeout(timer);
    resolve({ type, text });
  };
}
