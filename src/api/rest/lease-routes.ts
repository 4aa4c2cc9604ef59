import { KeychainError } from '../../base/errors.js';
import { leaseIdOf } from '../../data/lease.js';
import { readJsonBody } from '../../net/http/body.js';
import { type HttpReply, type HttpRequest, json } from '../../net/http/route.js';
import { leaseOf, wholeOf } from '../json/fields.js';
import {
  getLeaseJson,
  grantLeaseJson,
  keepAliveJson,
  listLeasesJson,
  putJson,
} from '../json/json.js';
import { bodyOf, queryOf } from './request-input.js';
import { type ApiRoute, type RouteContext, requestIn, run } from './route.js';

/** Leases of clients (R25). */
export const leaseRoutes: readonly ApiRoute[] = [
  { method: 'GET', path: '/v1/leases', run: listLeases },
  { method: 'POST', path: '/v1/leases', run: grantLease },
  { method: 'GET', path: '/v1/leases/', run: getLease },
  { method: 'POST', path: '/v1/leases/', run: keepAlive },
  { method: 'DELETE', path: '/v1/leases/', run: revokeLease },
];

async function listLeases(context: RouteContext, { call }: HttpRequest): Promise<HttpReply> {
  const response = await run(context, call, 'listLeases', {});
  return json(listLeasesJson(response));
}

async function grantLease(context: RouteContext, { call }: HttpRequest): Promise<HttpReply> {
  const body = bodyOf('POST /v1/leases', await readJsonBody(call, context.limits));
  const ttlSeconds = wholeOf(body.ttlSeconds, 'ttlSeconds');
  const asked = { ttlSeconds, id: leaseOf(body.id, 'id'), request: requestIn(call) };
  const response = await run(context, call, 'grantLease', asked);
  return json(grantLeaseJson(response));
}

async function getLease(
  context: RouteContext,
  { call, rest, query }: HttpRequest,
): Promise<HttpReply> {
  const withKeys = queryOf('GET /v1/leases/', query).keys ?? false;
  const response = await run(context, call, 'getLease', {
    id: leaseIdOf(rest, 'id'),
    withKeys,
  });
  return json(getLeaseJson(response));
}

const keepAliveSuffix = '/keep-alive';

/** `{id}/keep-alive` */
async function keepAlive(context: RouteContext, { call, rest }: HttpRequest): Promise<HttpReply> {
  if (!rest.endsWith(keepAliveSuffix)) {
    throw new KeychainError('ROUTE_NOT_FOUND', `there is no POST /v1/leases/${rest}`);
  }
  const id = leaseIdOf(rest.slice(0, -keepAliveSuffix.length), 'id');
  const response = await run(context, call, 'keepLeaseAlive', { id });
  return json(keepAliveJson(response));
}

async function revokeLease(context: RouteContext, { call, rest }: HttpRequest): Promise<HttpReply> {
  const asked = { id: leaseIdOf(rest, 'id'), request: requestIn(call) };
  const response = await run(context, call, 'revokeLease', asked);
  return json(putJson(response));
}
