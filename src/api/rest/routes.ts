import { MemberState } from '../../gen/keychaindb/v1/coordinator.js';
import { type HealthCheck, healthRoutes } from '../../net/http/health.js';
import type { Route } from '../../net/http/route.js';
import type { ProxyHandle } from '../../proxy/runtime.js';
import { callsByName } from './api-calls.js';
import { authRoutes } from './auth-routes.js';
import { clusterRoutes } from './cluster-routes.js';
import { keyRoutes } from './key-routes.js';
import { leaseRoutes } from './lease-routes.js';
import { openapiRoute } from './openapi.js';
import { refuseQuery } from './request-input.js';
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

/** The routes of one proxy. A route of `/v1/` that takes no query refuses one. */
export function restRoutes(context: RouteContext): readonly Route[] {
  return routes.map((route) => {
    const { method, path } = route;
    const takesNone =
      path.startsWith('/v1/') && callsByName[`${method} ${path}`]?.query === undefined;
    return {
      ...route,
      run: (_, request) => {
        if (takesNone && request.query !== '') refuseQuery(request.query);
        return route.run(context, request);
      },
    };
  });
}

/**
 * The conditions for a proxy to serve, in the order in which they are met. A server is ready for clients before its node serves. A restart
 * of one server after the other has to wait for the node, too: `?node`.
 * @param node the id of the node of the same server
 */
export function proxyChecks(
  { view, trouble }: Pick<ProxyHandle, 'view' | 'trouble'>,
  node: string | undefined,
  query: URLSearchParams,
): readonly HealthCheck[] {
  const serving = view?.members.filter(({ state }) => state === MemberState.SERVING) ?? [];
  const checks = [
    { name: 'view', failed: view === undefined ? 'no coordinator has shown a view' : '' },
    { name: 'chain', failed: serving.length > 0 ? '' : 'the chain has no serving member' },
    { name: 'requests', failed: trouble },
  ];
  if (!query.has('node')) return checks;
  const serves = node === undefined || serving.some(({ id }) => id === node);
  return [...checks, { name: 'node', failed: serves ? '' : `${node} is not SERVING in the chain` }];
}
