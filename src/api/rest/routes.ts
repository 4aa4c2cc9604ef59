import { authRoutes } from './auth-routes.js';
import { clusterRoutes } from './cluster-routes.js';
import { healthRoutes } from './health-routes.js';
import { keyRoutes } from './key-routes.js';
import { leaseRoutes } from './lease-routes.js';
import { openapiRoute } from './openapi.js';
import type { Route } from './route.js';
import { traceRoutes } from './trace-routes.js';
import { watchRoutes } from './watch-routes.js';

const described: readonly Route[] = [
  ...keyRoutes,
  ...watchRoutes,
  ...leaseRoutes,
  ...authRoutes,
  ...clusterRoutes,
  ...traceRoutes,
  ...healthRoutes,
];

/** Every route that there is (docs/reference/http.md). */
export const routes: readonly Route[] = [...described, openapiRoute(described)];
