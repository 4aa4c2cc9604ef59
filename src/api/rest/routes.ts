import { MemberState } from '../../gen/keychaindb/v1/coordinator.js';
import { readJsonBody } from '../../net/http/body.js';
import { type HealthCheck, healthRoutes } from '../../net/http/health.js';
import type { HttpReply, Route } from '../../net/http/route.js';
import type { ProxyHandle } from '../../proxy/runtime.js';
import { badRequest } from '../json/fields.js';
import { callsByName } from './api-calls.js';
import { authRoutes } from './auth-routes.js';
import { clusterRoutes } from './cluster-routes.js';
import { keyRoutes } from './key-routes.js';
import { leaseRoutes } from './lease-routes.js';
import { openapiRoute } from './openapi.js';
import { refuseBody, refuseQuery } from './request-input.js';
import type { ApiRoute, RouteContext } from './route.js';
import { traceRoutes } from './trace-routes.js';
import { watchRoutes } from './watch-routes.js';

const described: readonly ApiRoute[] = [
  ...keyRoutes,
  ...watchRoutes,
  ...leaseRoutes,
  ...authRoutes,
  ...clusterRoutes,
  ...traceRoutes,
  ...healthRoutes,
];

/** Every route that there is (docs/reference/http.md). */
export const routes: readonly ApiRoute[] = [...described, openapiRoute(described)];

/** So many bytes of JSON can hold no field. */
const emptyBodyBytes = 4;

/** The routes of one proxy. A route of `/v1/` that takes no query, or no body, refuses one. */
export function restRoutes(context: RouteContext): readonly Route[] {
  return routes.map((route) => {
    const { method, path } = route;
    if (!path.startsWith('/v1/'))
      return { ...route, run: (_, request) => route.run(context, request) };
    const { query, body } = callsByName[`${method} ${path}`] ?? {};
    return {
      ...route,
      run: (_, request) => {
        if (query === undefined && request.query !== '') refuseQuery(request.query);
        if (body !== undefined) return route.run(context, request);
        const { 'content-length': length = 0, 'transfer-encoding': chunked } =
          request.call.message.headers;
        if (Number(length) <= emptyBodyBytes && (chunked === undefined || method === 'GET'))
          return route.run(context, request);
        if (method === 'GET')
          throw badRequest('body', 'a GET has none: send its fields in the query');
        // Only a GET may answer with a stream.
        return readJsonBody(request.call, context.limits)
          .then(refuseBody)
          .then(() => route.run(context, request) as HttpReply);
      },
    };
  });
}

/**
 * The conditions for a proxy to serve, in the order in which they are met. A server is ready for clients before its node serves. A restart
 * of one server after the other has to wait for the node, too: `?node`.
 * @param node the id of the node of the same server
 * @param isNodeReady it serves, or is a current replica.
 */
export function proxyChecks(
  { view, trouble }: Pick<ProxyHandle, 'view' | 'trouble'>,
  node: string | undefined,
  query: URLSearchParams,
  isNodeReady = false,
): readonly HealthCheck[] {
  const serving = view?.members.filter(({ state }) => state === MemberState.SERVING) ?? [];
  const checks = [
    { name: 'view', failed: view === undefined ? 'no coordinator has shown a view' : '' },
    { name: 'chain', failed: serving.length > 0 ? '' : 'the chain has no serving member' },
    { name: 'requests', failed: trouble },
  ];
  if (!query.has('node')) return checks;
  const serves = node === undefined || serving.some(({ id }) => id === node);
  const all = [...(view?.members ?? []), ...(view?.others ?? [])];
  const isSpare = all.some(({ id, spare, drained }) => id === node && spare && !drained);
  const why = isSpare ? 'is a replica that is not current' : 'is not SERVING in the chain';
  const failed = serves || (isSpare && isNodeReady) ? '' : `${node} ${why}`;
  return [...checks, { name: 'node', failed }];
}
