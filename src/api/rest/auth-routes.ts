import { readJsonBody } from '../../net/http/body.js';
import { type HttpReply, type HttpRequest, json } from '../../net/http/route.js';
import { authChangeOf, authJson } from '../json/auth-json.js';
import { putJson, servedJson } from '../json/json.js';
import { bodyOf } from './request-input.js';
import { type ApiRoute, type RouteContext, requestIn, run } from './route.js';

/** Logins, users and roles. */
export const authRoutes: readonly ApiRoute[] = [
  { method: 'POST', path: '/v1/login', run: login },
  { method: 'GET', path: '/v1/auth', run: getAuth },
  { method: 'POST', path: '/v1/auth', run: changeAuth },
];

async function login(context: RouteContext, { call }: HttpRequest): Promise<HttpReply> {
  const { user, password } = bodyOf('POST /v1/login', await readJsonBody(call, context.limits));
  const asked = { user, password, key: new Uint8Array(0), local: false };
  const response = await run(context, call, 'login', asked);
  const { token, expiresAt, served } = response;
  return json(`{"token":"${token}","expiresAt":"${expiresAt}","served":${servedJson(served)}}`);
}

async function getAuth(context: RouteContext, { call }: HttpRequest): Promise<HttpReply> {
  const asked = { local: false, summary: false };
  const response = await run(context, call, 'getAuth', asked);
  return json(authJson(response));
}

async function changeAuth(context: RouteContext, { call }: HttpRequest): Promise<HttpReply> {
  const change = {
    change: authChangeOf(bodyOf('POST /v1/auth', await readJsonBody(call, context.limits))),
  };
  const asked = { change, request: requestIn(call) };
  const response = await run(context, call, 'changeAuth', asked);
  return json(putJson(response));
}
