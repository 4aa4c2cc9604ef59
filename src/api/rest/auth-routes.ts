import { noBytes } from '../../base/bytes.js';
import { json } from '../../net/http/route.js';
import { authChangeOf, authJson } from '../json/auth-json.js';
import { putJson, servedJson } from '../json/json.js';
import {
  AuthChange,
  answer,
  anyObject,
  closed,
  flag,
  listOf,
  long,
  orNull,
  partial,
  served,
  text,
} from '../json/schemas.js';
import { type ApiRoute, route } from './route.js';

const permission = answer({ access: text, from: text, to: orNull(text) });

/** Logins, users and roles. */
export const authRoutes: readonly ApiRoute[] = [
  route('POST', '/v1/login', {
    says: 'Get a token for `authorization: Bearer`',
    body: closed({ user: text, password: text }),
    answer: answer({ token: text, expiresAt: text, served }),
    async run(request) {
      const asked = { ...(await request.body()), key: noBytes, local: false };
      const { token, expiresAt, served } = await request.run('login', asked);
      return json(`{"token":"${token}","expiresAt":"${expiresAt}","served":${servedJson(served)}}`);
    },
  }),
  route('POST', '/v1/logout', {
    says: 'Revoke the token of this request',
    answer: anyObject,
    async run(request) {
      return json(putJson(await request.run('logout', { request: request.requestId })));
    },
  }),
  route('GET', '/v1/auth', {
    says: 'Show users, roles and permissions',
    query: partial({ local: flag }),
    answer: answer({
      enabled: flag,
      authRevision: long,
      caller: text,
      isRoot: flag,
      users: listOf(answer({ name: text, roles: listOf(text), hasPassword: flag })),
      roles: listOf(answer({ name: text, permissions: listOf(permission) })),
      revision: long,
      served,
    }),
    async run(request) {
      const local = request.query.local === true;
      return json(authJson(await request.run('getAuth', { local, summary: false })));
    },
  }),
  route('POST', '/v1/auth', {
    says: 'Make one change of users, roles or permissions (docs/auth.md)',
    body: AuthChange,
    answer: anyObject,
    async run(request) {
      const change = { change: authChangeOf(await request.body()) };
      return json(putJson(await request.run('changeAuth', { change, request: request.requestId })));
    },
  }),
];
