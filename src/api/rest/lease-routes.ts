import { KeychainError } from '../../base/errors.js';
import { leaseIdOf } from '../../data/lease.js';
import { readJsonBody } from '../../net/http/body.js';
import { leaseOf, wholeOf } from '../json/fields.js';
import {
  getLeaseJson,
  grantLeaseJson,
  keepAliveJson,
  listLeasesJson,
  putJson,
} from '../json/json.js';
import { requestIn, run } from './key-routes.js';
import { bodyOf, queryOf } from './request-input.js';
import { type HttpReply, type HttpRequest, json, type Route, type RouteContext } from './route.js';

/** Leases of clients (R25). */
export const leaseRoutes: readonly Route[] = [
  { method: 'GET', path: '/v1/leases', run: listLeases },
  { method: 'POST', path: '/v1/leases', run: grantLease },
  { method: 'GET', path: '/v1/leases/', run: getLease },
  { method: 'POST', path: '/v1/leases/', run: keepAlive },
  { method: 'DELETE', path: '/v1/leases/', run: revokeLease },
];

async function listLeases(context: RouteContext, { message }: HttpRequest): Promise<HttpReply> {
  const { response, headers } = await run(context, message, 'listLeases', {});
  return json(listLeasesJson(response), headers);
}

async function grantLease(context: RouteContext, { message }: HttpRequest): Promise<HttpReply> {
  const body = bodyOf('POST /v1/leases', await readJsonBody(message, context));
  const ttlSeconds = wholeOf(body.ttlSeconds, 'ttlSeconds');
  const asked = { ttlSeconds, id: leaseOf(body.id, 'id'), request: requestIn(message) };
  const { response, headers } = await run(context, message, 'grantLease', asked);
  return json(grantLeaseJson(response), headers);
}

async function getLease(
  context: RouteContext,
  { message, rest, query }: HttpRequest,
): Promise<HttpReply> {
  const withKeys = queryOf('GET /v1/leases/', query).keys ?? false;
  const { response, headers } = await run(context, message, 'getLease', {
    id: leaseIdOf(rest, 'id'),
    withKeys,
  });
  return json(getLeaseJson(response), headers);
}

const keepAliveSuffix = '/keep-alive';

/** `{id}/keep-alive` */
async function keepAlive(
  context: RouteContext,
  { message, rest }: HttpRequest,
): Promise<HttpReply> {
  if (!rest.endsWith(keepAliveSuffix)) {
    throw new KeychainError('ROUTE_NOT_FOUND', `there is no POST /v1/leases/${rest}`);
  }
  const id = leaseIdOf(rest.slice(0, -keepAliveSuffix.length), 'id');
  const { response, headers } = await run(context, message, 'keepLeaseAlive', { id });
  return json(keepAliveJson(response), headers);
}

async function revokeLease(
  context: RouteContext,
  { message, rest }: HttpRequest,
): Promise<HttpReply> {
  const asked = { id: leaseIdOf(rest, 'id'), request: requestIn(message) };
  const { response, headers } = await run(context, message, 'revokeLease', asked);
  return json(putJson(response), headers);
}
