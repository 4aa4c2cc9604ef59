import { readJsonBody } from '../../net/http/body.js';
import { authChangeOf, authJson } from '../json/auth-json.js';
import { putJson, servedJson } from '../json/json.js';
import { requestIn, run } from './key-routes.js';
import { bodyOf } from './request-input.js';
import { type HttpReply, type HttpRequest, json, type Route, type RouteContext } from './route.js';

/** Logins, users and roles. */
export const authRoutes: readonly Route[] = [
  { method: 'POST', path: '/v1/login', run: login },
  { method: 'GET', path: '/v1/auth', run: getAuth },
  { method: 'POST', path: '/v1/auth', run: changeAuth },
];

async function login(context: RouteContext, { message }: HttpRequest): Promise<HttpReply> {
  const { user, password } = bodyOf('POST /v1/login', await readJsonBody(message, context));
  const asked = { user, password, key: new Uint8Array(0), local: false };
  const { response, headers } = await run(context, message, 'login', asked);
  const { token, expiresAt, served } = response;
  return json(
    `{"token":"${token}","expiresAt":"${expiresAt}","served":${servedJson(served)}}`,
    headers,
  );
}

async function getAuth(context: RouteContext, { message }: HttpRequest): Promise<HttpReply> {
  const asked = { local: false, summary: false };
  const { response, headers } = await run(context, message, 'getAuth', asked);
  return json(authJson(response), headers);
}

async function changeAuth(context: RouteContext, { message }: HttpRequest): Promise<HttpReply> {
  const change = {
    change: authChangeOf(bodyOf('POST /v1/auth', await readJsonBody(message, context))),
  };
  const asked = { change, request: requestIn(message) };
  const { response, headers } = await run(context, message, 'changeAuth', asked);
  return json(putJson(response), headers);
}
