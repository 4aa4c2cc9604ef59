import { TLSSocket } from 'node:tls';
import { endpointOf } from '../../base/address.js';
import { KeychainError } from '../../base/errors.js';
import { uint32Max } from '../../base/limits.js';
import { CoordinatorService } from '../../gen/keychaindb/v1/coordinator.js';
import { readJsonBody } from '../../net/http/body.js';
import { type HttpReply, type HttpRequest, json } from '../../net/http/route.js';
import { statusReport } from '../../proxy/status.js';
import { badRequest, percentDecoded, textOf, wholeOf } from '../json/fields.js';
import { membersJson, statusJson } from '../json/json.js';
import { bodyOf, queryOf } from './request-input.js';
import type { ApiRoute, RouteContext } from './route.js';

const verbs = CoordinatorService;

/** The chain, its members and the coordinators. */
export const clusterRoutes: readonly ApiRoute[] = [
  { method: 'GET', path: '/v1/chain/members', run: getMembers },
  { method: 'POST', path: '/v1/chain/members', call: verbs.addMember, run: addMember },
  { method: 'DELETE', path: '/v1/chain/members/', call: verbs.removeMember, run: removeMember },
  { method: 'GET', path: '/v1/status', run: getReport },
  { method: 'POST', path: '/v1/chain/members/', call: verbs.drainMember, run: drainMember },
  { method: 'PUT', path: '/v1/chain/order', call: verbs.reorderChain, run: putOrder },
  { method: 'POST', path: '/v1/chain/recover', call: verbs.recoverChain, run: recover },
  { method: 'PUT', path: '/v1/chain/length', call: verbs.setChainLength, run: putLength },
  { method: 'GET', path: '/v1/cluster/status', run: getStatus },
  { method: 'POST', path: '/v1/cluster/members', call: verbs.joinCluster, run: joinCluster },
  {
    method: 'DELETE',
    path: '/v1/cluster/members/',
    call: verbs.removeFromCluster,
    run: removeFromCluster,
  },
  {
    method: 'POST',
    path: '/v1/cluster/leader',
    call: verbs.transferLeadership,
    run: transferLeadership,
  },
];

async function getMembers({ cluster }: RouteContext, request: HttpRequest): Promise<HttpReply> {
  const { stale = false } = queryOf('GET /v1/chain/members', request.query);
  return json(membersJson(await cluster.members(request.call.timeoutMs, stale)));
}

async function addMember(context: RouteContext, { call }: HttpRequest): Promise<HttpReply> {
  const body = bodyOf('POST /v1/chain/members', await readJsonBody(call, context.limits));
  const { id } = body;
  const { address } = endpointOf(body.address);
  const expectedEpoch = wholeOf(body.expectedEpoch, 'expectedEpoch');
  const spare = body.spare === true;
  await context.cluster.addMember({ id, address, spare, expectedEpoch }, call.timeoutMs);
  return json('{}');
}

async function removeMember(
  { cluster }: RouteContext,
  { call, rest, query }: HttpRequest,
): Promise<HttpReply> {
  const id = textOf(percentDecoded(rest, 'id'), 'id');
  const asked = queryOf('DELETE /v1/chain/members/', query);
  const expectedEpoch = wholeOf(asked.expectedEpoch, 'expectedEpoch');
  await cluster.removeMember({ id, expectedEpoch }, call.timeoutMs);
  return json('{}');
}

/** `{id}/drain` */
async function drainMember(context: RouteContext, { call, rest }: HttpRequest): Promise<HttpReply> {
  const end = rest.length - drainSuffix.length;
  if (end <= 0 || !rest.endsWith(drainSuffix)) {
    throw new KeychainError('ROUTE_NOT_FOUND', `there is no POST /v1/chain/members/${rest}`);
  }
  const id = textOf(percentDecoded(rest.slice(0, end), 'id'), 'id');
  const bytes = await readJsonBody(call, context.limits);
  const body = bytes.byteLength === 0 ? {} : bodyOf('POST /v1/chain/members/', bytes);
  const expectedEpoch = wholeOf(body.expectedEpoch, 'expectedEpoch');
  await context.cluster.drainMember({ id, expectedEpoch }, call.timeoutMs);
  return json('{}');
}

async function putOrder(context: RouteContext, { call }: HttpRequest): Promise<HttpReply> {
  const body = bodyOf('PUT /v1/chain/order', await readJsonBody(call, context.limits));
  const order = { ids: body.ids, expectedEpoch: wholeOf(body.expectedEpoch, 'expectedEpoch') };
  await context.cluster.reorderChain(order, call.timeoutMs);
  return json('{}');
}

async function recover(context: RouteContext, { call }: HttpRequest): Promise<HttpReply> {
  const body = bodyOf('POST /v1/chain/recover', await readJsonBody(call, context.limits));
  const { id, lostIds } = body;
  const expectedEpoch = wholeOf(body.expectedEpoch, 'expectedEpoch');
  await context.cluster.recoverChain({ id, lostIds, expectedEpoch }, call.timeoutMs);
  return json('{}');
}

async function putLength(context: RouteContext, { call }: HttpRequest): Promise<HttpReply> {
  const body = bodyOf('PUT /v1/chain/length', await readJsonBody(call, context.limits));
  const length = wholeOf(body.length, 'length');
  if (length > uint32Max) throw badRequest('length', `at most ${uint32Max}`);
  const expectedEpoch = wholeOf(body.expectedEpoch, 'expectedEpoch');
  await context.cluster.setChainLength({ length, expectedEpoch }, call.timeoutMs);
  return json('{}');
}

const drainSuffix = '/drain';

async function getStatus({ cluster }: RouteContext, { call }: HttpRequest): Promise<HttpReply> {
  return json(statusJson(await cluster.status(call.timeoutMs)));
}

/** The same content as `keychaindb status`. */
async function getReport({ cluster }: RouteContext, { call }: HttpRequest): Promise<HttpReply> {
  const timeoutMs = call.timeoutMs;
  const both = [cluster.chainStatus(timeoutMs), cluster.status(timeoutMs)] as const;
  // A command that is copied from the console must reach this cluster, not one on the reader's machine.
  const scheme = call.message.socket instanceof TLSSocket ? 'https' : 'http';
  const connection = call.authority === '' ? [] : [`--endpoints=${scheme}://${call.authority}`];
  return json(JSON.stringify(statusReport(...(await Promise.all(both)), connection)));
}

async function joinCluster(context: RouteContext, { call }: HttpRequest): Promise<HttpReply> {
  const body = bodyOf('POST /v1/cluster/members', await readJsonBody(call, context.limits));
  await context.cluster.joinCluster(body.id, endpointOf(body.address).address, call.timeoutMs);
  return json('{}');
}

async function removeFromCluster(
  { cluster }: RouteContext,
  { call, rest }: HttpRequest,
): Promise<HttpReply> {
  const id = textOf(percentDecoded(rest, 'id'), 'id');
  await cluster.removeFromCluster(id, call.timeoutMs);
  return json('{}');
}

/** Transfers to the coordinator with the longest log if the body names none. */
async function transferLeadership(
  context: RouteContext,
  { call }: HttpRequest,
): Promise<HttpReply> {
  const body = bodyOf('POST /v1/cluster/leader', await readJsonBody(call, context.limits));
  const { id = '' } = body;
  const leader = await context.cluster.transferLeadership(id, call.timeoutMs);
  return json(JSON.stringify({ leader }));
}
