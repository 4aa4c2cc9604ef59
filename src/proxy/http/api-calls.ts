import {
  answer,
  body,
  bytes,
  flag,
  listOf,
  long,
  oneOf,
  ref,
  type Schema,
  text,
  whole,
} from './api-schemas.js';

export interface ApiCall {
  readonly says: string;
  /** What follows the path of the route, if that ends in a slash. */
  readonly rest?: string;
  readonly query?: Readonly<Record<string, Schema>>;
  readonly body?: Schema;
  /** Undefined: text. */
  readonly answer?: Schema;
  /** The value alone can be sent, or read, as bytes. */
  readonly isRaw?: true;
}

const served = ref('Served');
const nothing = answer({});
const expected = { expectedEpoch: long };
const where = { node: text, local: flag };
const range = { prefix: text, from: text, to: text };
const node = '{id}';

/** By method and path of the route. A route without a line here fails a test. */
export const apiCalls: Readonly<Record<string, ApiCall>> = {
  'GET /v1/keys/': {
    says: 'Read a key',
    rest: '{key}',
    query: { revision: long, ...where },
    answer: ref('Stored'),
    isRaw: true,
  },
  'PUT /v1/keys/': {
    says: 'Store a value',
    rest: '{key}',
    query: { lease: long },
    body: ref('Value'),
    answer: ref('Written'),
    isRaw: true,
  },
  'DELETE /v1/keys/': { says: 'Delete a key', rest: '{key}', answer: ref('Deleted') },
  'GET /v1/keys': {
    says: 'List keys in order',
    query: {
      ...range,
      limit: whole,
      order: oneOf('asc', 'desc'),
      keysOnly: flag,
      count: flag,
      revision: long,
      page: bytes,
      ...where,
    },
    answer: ref('Range'),
  },
  'POST /v1/keys': { says: 'Store a value', body: ref('Put'), answer: ref('Written') },
  'GET /v1/history/': {
    says: 'List the versions of a key, newest first',
    rest: '{key}',
    query: { limit: whole, before: long, ...where },
    answer: ref('History'),
  },
  'GET /v1/watch': {
    says: 'Follow the changes of a key or a range: a line, or a server-sent event, for each revision',
    query: { key: text, ...range, revision: long, previous: flag, puts: flag, deletions: flag },
    answer: ref('Changes'),
  },
  'POST /v1/txn': {
    says: 'Compare keys, then read and write keys, all at once',
    body: ref('Txn'),
    answer: ref('TxnAnswer'),
  },
  'POST /v1/compact': {
    says: 'Forget the states before a revision',
    body: body({ revision: long }, 'revision'),
    answer: answer({ revision: long, changed: flag, served }),
  },
  'POST /v1/leases': {
    says: 'Grant a lease',
    body: body({ ttlSeconds: whole, id: long }, 'ttlSeconds'),
    answer: answer({ id: long, revision: long, served }),
  },
  'GET /v1/leases': {
    says: 'List the leases',
    answer: answer({ leases: listOf(ref('Lease')), served }),
  },
  'GET /v1/leases/': {
    says: 'Show a lease',
    rest: node,
    query: { keys: flag },
    answer: answer({ lease: ref('Lease'), keys: listOf(bytes), served }),
  },
  'POST /v1/leases/': {
    says: 'Prolong a lease',
    rest: `${node}/keep-alive`,
    answer: answer({ ttlSeconds: long, served }),
  },
  'DELETE /v1/leases/': {
    says: 'End a lease, and delete its keys',
    rest: node,
    answer: ref('Written'),
  },
  'POST /v1/login': {
    says: 'Get a token for `authorization: Bearer`',
    body: body({ user: text, password: text }, 'user', 'password'),
    answer: answer({ token: text, expiresAt: text, served }),
  },
  'GET /v1/auth': {
    says: 'Show users, roles and permissions',
    answer: answer({ enabled: flag, authRevision: long, caller: text, isRoot: flag, served }),
  },
  'POST /v1/auth': {
    says: 'Make one change of users, roles or permissions (docs/auth.md)',
    body: ref('AuthChange'),
    answer: { type: 'object' },
  },
  'GET /v1/chain/members': {
    says: 'Show the chain, head to tail',
    query: { stale: flag },
    answer: answer({
      configuration: answer({
        version: long,
        length: whole,
        members: listOf(ref('Member')),
        others: listOf(ref('Member')),
      }),
    }),
  },
  'POST /v1/chain/members': {
    says: 'Add a node',
    body: body({ id: text, address: text, spare: flag, ...expected }, 'id', 'address'),
    answer: nothing,
  },
  'DELETE /v1/chain/members/': {
    says: 'Remove a node',
    rest: node,
    query: expected,
    answer: nothing,
  },
  'POST /v1/chain/members/': {
    says: 'Take a node out until it is restarted, or added again',
    rest: `${node}/drain`,
    body: body(expected),
    answer: nothing,
  },
  'PUT /v1/chain/order': {
    says: 'Give the serving nodes another order',
    body: body({ ids: listOf(text), ...expected }, 'ids'),
    answer: nothing,
  },
  'POST /v1/chain/recover': {
    says: 'Lossy: go on with the data of one waiting node',
    body: body({ id: text, lostIds: listOf(text), ...expected }, 'id'),
    answer: nothing,
  },
  'PUT /v1/chain/length': {
    says: 'Fill the chain up to so many nodes with spares',
    body: body({ length: whole, ...expected }, 'length'),
    answer: nothing,
  },
  'GET /v1/status': {
    says: 'Show all that `keychaindb status` shows (docs/cli.md)',
    answer: { type: 'object' },
  },
  'GET /v1/cluster/status': {
    says: 'Show the coordinators',
    answer: answer({
      members: { type: 'object', additionalProperties: text },
      leader: text,
      term: long,
      coordinators: listOf({ type: 'object' }),
    }),
  },
  'POST /v1/cluster/members': {
    says: 'Add a coordinator',
    body: body({ id: text, address: text }, 'id', 'address'),
    answer: nothing,
  },
  'DELETE /v1/cluster/members/': { says: 'Remove a coordinator', rest: node, answer: nothing },
  'POST /v1/cluster/leader': {
    says: 'Hand the leadership over',
    body: body({ id: text }),
    answer: answer({ leader: text }),
  },
  'GET /v1/traces': {
    says: 'List the requests that failed, or were slow',
    answer: { type: 'object' },
  },
  'GET /v1/traces/': {
    says: 'Show a trace, or the trace of the write that made a revision',
    rest: node,
    answer: { type: 'object' },
  },
  'GET /livez': { says: 'Does the process run?' },
  'GET /readyz': { says: 'Can it serve?', query: { verbose: flag, node: flag } },
  'GET /healthz': {
    says: 'The same as JSON',
    answer: answer({ status: oneOf('SERVING', 'NOT_SERVING') }),
  },
  'GET /metrics': { says: 'Metrics for Prometheus' },
  'GET /v1/openapi.json': { says: 'This document', answer: { type: 'object' } },
};
