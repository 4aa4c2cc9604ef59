import { servingOf } from '../../model/view.js';
import { type HealthCheck, healthRoutes } from '../../net/http/health.js';
import { json, type Route } from '../../net/http/route.js';
import type { ProxyHandle } from '../../proxy/runtime.js';
import { answer, anyObject, flag, oneOf, partial } from '../json/schemas.js';
import { authRoutes } from './auth-routes.js';
import { clusterRoutes } from './cluster-routes.js';
import { keyRoutes } from './key-routes.js';
import { leaseRoutes } from './lease-routes.js';
import { openapi } from './openapi.js';
import { quotaRoutes } from './quota-routes.js';
import { type ApiRoute, type Description, type RouteContext, route } from './route.js';
import { watchRoutes } from './watch-routes.js';

/** Every process serves these routes, and they check no input. */
const ofHealth: Readonly<Record<string, Description>> = {
  '/livez': { says: 'Does the process run?' },
  '/readyz': { says: 'Can it serve?', query: partial({ verbose: flag, node: flag }) },
  '/healthz': {
    says: 'The same as JSON',
    answer: answer({ status: oneOf('SERVING', 'NOT_SERVING') }),
  },
  '/metrics': { says: 'Metrics for Prometheus' },
};

let document: string | undefined;

/** Every route that there is (docs/reference/http.md). */
export const routes: readonly ApiRoute[] = [
  ...keyRoutes,
  ...watchRoutes,
  ...leaseRoutes,
  ...authRoutes,
  ...quotaRoutes,
  ...clusterRoutes,
  ...healthRoutes.map((each) => ({
    ...each,
    template: each.path,
    says: '',
    ...ofHealth[each.path],
  })),
  route('GET', '/v1/openapi.json', {
    says: 'This document',
    answer: anyObject,
    run() {
      document ??= JSON.stringify(openapi(routes));
      return json(document);
    },
  }),
];

/** The routes of one proxy, without their descriptions: the router's search is faster among objects of few shapes. */
export function restRoutes(context: RouteContext): readonly Route[] {
  return routes.map(({ method, path, call, isHealth, isPublic, run }) => ({
    method,
    path,
    run: (_, request) => run(context, request),
    ...(call && { call }),
    ...(isHealth && { isHealth }),
    ...(isPublic && { isPublic }),
  }));
}

/** The conditions for a proxy to serve, in the order in which they are met. */
export function proxyChecks({
  view,
  trouble,
}: Pick<ProxyHandle, 'view' | 'trouble'>): readonly HealthCheck[] {
  const serving = servingOf(view);
  return [
    { name: 'view', failed: view === undefined ? 'no coordinator has shown a view' : '' },
    { name: 'chain', failed: serving.length > 0 ? '' : 'the chain has no serving member' },
    { name: 'requests', failed: trouble },
  ];
}
