import { MemberState } from '../../gen/keychaindb/v1/coordinator.js';
import { metricsContentType } from '../../telemetry/metrics.js';
import {
  type HttpReply,
  type HttpRequest,
  json,
  type Route,
  type RouteContext,
  text,
} from './route.js';

/** What monitors ask a proxy. */
export const healthRoutes: readonly Route[] = [
  { method: 'GET', path: '/livez', isHealth: true, run: () => text(200, 'ok\n') },
  { method: 'GET', path: '/readyz', isHealth: true, run: ready },
  { method: 'GET', path: '/healthz', isHealth: true, run: health },
  { method: 'GET', path: '/metrics', run: getMetrics },
];

/** The conditions for a proxy to serve, in the order in which they are met. */
function checks({
  proxy,
}: RouteContext): readonly { readonly name: string; readonly failed: string }[] {
  const { view } = proxy;
  const serves = view?.members.some((member) => member.state === MemberState.SERVING) === true;
  return [
    { name: 'view', failed: view === undefined ? 'no coordinator has shown a view' : '' },
    { name: 'chain', failed: serves ? '' : 'the chain has no serving member' },
    { name: 'requests', failed: proxy.trouble },
  ];
}

/** A server is ready for clients before its node serves. A restart of one server after the other has to wait for the node, too: `?node`. */
function nodeCheck({ proxy, node }: RouteContext): { name: string; failed: string } {
  const own = proxy.view?.members.find(({ id }) => id === node);
  const serves = node === undefined || own?.state === MemberState.SERVING;
  return { name: 'node', failed: serves ? '' : `${node} is not SERVING in the chain` };
}

function ready(context: RouteContext, { query }: HttpRequest): HttpReply {
  const asked = new URLSearchParams(query);
  const all = [...checks(context), ...(asked.has('node') ? [nodeCheck(context)] : [])];
  const isReady = all.every(({ failed }) => failed === '');
  const status = isReady ? 200 : 503;
  const lines = all.map(({ name, failed }) =>
    failed === '' ? `[+]${name} ok` : `[-]${name} failed: ${failed}`,
  );
  const verdict = `readyz check ${isReady ? 'passed' : 'failed'}`;
  if (asked.has('verbose') || !isReady) {
    return text(status, `${[...lines, verdict].join('\n')}\n`);
  }
  return text(status, 'ok\n');
}

function health(context: RouteContext): HttpReply {
  const isServing = checks(context).every(({ failed }) => failed === '');
  const body = `{"status":"${isServing ? 'SERVING' : 'NOT_SERVING'}"}`;
  return { ...json(body), status: isServing ? 200 : 503 };
}

async function getMetrics({ metrics }: RouteContext): Promise<HttpReply> {
  const body = (await metrics?.text()) ?? '';
  return { status: 200, contentType: metricsContentType, body };
}
