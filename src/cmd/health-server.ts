import { createServer } from 'node:http';
import type { Socket } from 'node:net';
import { httpStatusOf } from '../api/json/json.js';
import { KeychainError } from '../base/errors.js';
import { errorJson } from '../net/http/error-json.js';
import { originForm } from '../net/http/request-target.js';
import { Http1Server } from '../net/http1-server.js';
import type { PortSecurity } from '../net/secure-port.js';
import { type Metrics, metricsContentType } from '../telemetry/metrics.js';

export interface HealthCheck {
  readonly name: string;
  /** '' if the check passes. */
  readonly failed: string;
}

export interface HealthServer {
  /** host:port of its own, if it has one. */
  readonly address: string | undefined;
  /** Serves a connection that arrived at another address. */
  take(socket: Socket): void;
  close(): Promise<void>;
}

/** /livez, /readyz[?verbose], /healthz and /metrics of a coordinator or a node; a proxy serves them in its gateway. */
export async function startHealthServer(
  address: string | undefined,
  checks: () => readonly HealthCheck[],
  metrics: Metrics,
  security?: PortSecurity,
): Promise<HealthServer> {
  const server = createServer((request, response) => {
    const send = ({ status, type, body }: Answer): void => {
      const length = Buffer.byteLength(body);
      response.writeHead(status, { 'content-type': type, 'content-length': length });
      response.end(body);
    };
    const url = originForm(request.url ?? '/');
    if (url.split('?')[0] !== '/metrics') {
      send(answer(url, checks));
      return;
    }
    const refusal = security?.access.stranger(request.socket, '/metrics');
    if (refusal !== undefined) {
      send(refused(refusal));
      return;
    }
    metrics.text().then(
      (body) => send({ status: 200, type: metricsContentType, body }),
      (error: unknown) => send({ status: 500, type: 'text/plain', body: `${String(error)}\n` }),
    );
  });
  const http1 = await Http1Server.start(server, address, security);
  return {
    address: http1.address,
    take: http1.take,
    close: async () => {
      const closed = http1.close();
      server.closeAllConnections();
      await closed;
    },
  };
}

interface Answer {
  readonly status: number;
  readonly type: string;
  readonly body: string;
}

function answer(url: string, checks: () => readonly HealthCheck[]): Answer {
  const plain = 'text/plain; charset=utf-8';
  const [path, query = ''] = url.split('?');
  if (path === '/livez') return { status: 200, type: plain, body: 'ok\n' };
  const all = checks();
  const isReady = all.every(({ failed }) => failed === '');
  const status = isReady ? 200 : 503;
  if (path === '/healthz') {
    const body = `{"status":"${isReady ? 'SERVING' : 'NOT_SERVING'}"}`;
    return { status, type: 'application/json', body };
  }
  if (path === '/readyz') {
    if (isReady && !new URLSearchParams(query).has('verbose')) {
      return { status, type: plain, body: 'ok\n' };
    }
    const lines = all.map(({ name, failed }) =>
      failed === '' ? `[+]${name} ok` : `[-]${name} failed: ${failed}`,
    );
    const body = `${lines.join('\n')}\nreadyz check ${isReady ? 'passed' : 'failed'}\n`;
    return { status, type: plain, body };
  }
  return refused(new KeychainError('ROUTE_NOT_FOUND', `there is no GET ${path}`));
}

function refused(error: KeychainError): Answer {
  return { status: httpStatusOf(error), type: 'application/json', body: errorJson(error) };
}
