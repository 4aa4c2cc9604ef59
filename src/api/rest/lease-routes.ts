import { leaseIdOf } from '../../model/operations/lease.js';
import { json } from '../../net/http/route.js';
import { leaseOf, wholeOf } from '../json/fields.js';
import {
  getLeaseJson,
  grantLeaseJson,
  keepAliveJson,
  listLeasesJson,
  putJson,
} from '../json/json.js';
import * as schema from '../json/schemas.js';
import { type ApiRoute, route } from './route.js';

const { answer, listOf, long, number, served } = schema;

/** Leases of clients (R25). */
export const leaseRoutes: readonly ApiRoute[] = [
  route('GET', '/v1/leases', {
    says: 'List the leases',
    answer: answer({ leases: listOf(schema.Lease), served }),
    run: async (request) => json(listLeasesJson(await request.run('listLeases', {}))),
  }),
  route('POST', '/v1/leases', {
    says: 'Grant a lease',
    body: schema.closed({ ttlSeconds: number, id: schema.optional(number) }),
    answer: answer({ id: long, revision: long, served }),
    async run(request) {
      const body = await request.body();
      const ttlSeconds = wholeOf(body.ttlSeconds, 'ttlSeconds');
      const asked = { ttlSeconds, id: leaseOf(body.id, 'id'), request: request.requestId };
      return json(grantLeaseJson(await request.run('grantLease', asked)));
    },
  }),
  route('GET', '/v1/leases/{id}', {
    says: 'Show a lease',
    query: schema.partial({ keys: schema.flag }),
    answer: answer({ lease: schema.Lease, keys: listOf(schema.bytes), served }),
    async run(request) {
      const id = leaseIdOf(request.parameter, 'id');
      const withKeys = request.query.keys === true;
      return json(getLeaseJson(await request.run('getLease', { id, withKeys })));
    },
  }),
  route('POST', '/v1/leases/{id}/keep-alive', {
    says: 'Prolong a lease',
    answer: answer({ ttlSeconds: long, served }),
    async run(request) {
      const id = leaseIdOf(request.parameter, 'id');
      return json(keepAliveJson(await request.run('keepLeaseAlive', { id })));
    },
  }),
  route('DELETE', '/v1/leases/{id}', {
    says: 'End a lease, and delete its keys',
    answer: schema.Written,
    async run(request) {
      const asked = { id: leaseIdOf(request.parameter, 'id'), request: request.requestId };
      return json(putJson(await request.run('revokeLease', asked)));
    },
  }),
];
