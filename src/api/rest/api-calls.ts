import type { TObject, TSchema } from '@sinclair/typebox';
import {
  AuthChange,
  answer,
  anyObject,
  bytes,
  Changes,
  closed,
  Deleted,
  flag,
  History,
  Lease,
  listOf,
  long,
  Member,
  number,
  oneOf,
  optional,
  orNull,
  Put,
  partial,
  Range,
  Stored,
  served,
  Txn,
  TxnAnswer,
  text,
  textMap,
  Value,
  Written,
  whole,
} from '../json/schemas.js';

export interface ApiCall {
  readonly says: string;
  /** What follows the path of the route, if that ends in a slash. */
  readonly rest?: string;
  readonly query?: TObject;
  readonly body?: TSchema;
  /** Undefined: text. */
  readonly answer?: TSchema;
  /** The value alone can be sent, or read, as bytes. */
  readonly isRaw?: true;
}

const nothing = answer({});
const expected = { expectedEpoch: optional(orNull(number)) };
const where = { node: text, local: flag };
const range = { prefix: text, from: text, to: text };
const node = '{id}';

/** By method and path of the route. A route without a line here fails a test. */
export const apiCalls = {
  'GET /v1/keys/': {
    says: 'Read a key',
    rest: '{key}',
    query: partial({ revision: long, ...where }),
    answer: Stored,
    isRaw: true,
  },
  'PUT /v1/keys/': {
    says: 'Store a value',
    rest: '{key}',
    query: partial({ lease: long }),
    body: Value,
    answer: Written,
    isRaw: true,
  },
  'DELETE /v1/keys/': { says: 'Delete a key', rest: '{key}', answer: Deleted },
  'GET /v1/keys': {
    says: 'List keys in order',
    query: partial({
      ...range,
      limit: whole,
      order: oneOf('asc', 'desc'),
      keysOnly: flag,
      count: flag,
      revision: long,
      page: bytes,
      ...where,
    }),
    answer: Range,
  },
  'POST /v1/keys': { says: 'Store a value', body: Put, answer: Written },
  'GET /v1/history/': {
    says: 'List the versions of a key, newest first',
    rest: '{key}',
    query: partial({ limit: whole, before: long, ...where }),
    answer: History,
  },
  'GET /v1/watch': {
    says: 'Follow the changes of a key or a range: a line, or a server-sent event, for each revision',
    query: partial({
      key: text,
      ...range,
      revision: long,
      previous: flag,
      puts: flag,
      deletions: flag,
    }),
    answer: Changes,
  },
  'GET /v1/watches': {
    says: 'List the keys that are watched at this process: paused watches first, then the most watched',
    answer: answer({
      watched: listOf(
        answer({ type: text, from: text, to: text, watches: number, paused: number }),
      ),
      more: number,
    }),
  },
  'POST /v1/txn': {
    says: 'Compare keys, then read and write keys, all at once',
    body: Txn,
    answer: TxnAnswer,
  },
  'POST /v1/compact': {
    says: 'Forget the states before a revision',
    body: closed({ revision: number }),
    answer: answer({ revision: long, changed: flag, served }),
  },
  'POST /v1/leases': {
    says: 'Grant a lease',
    body: closed({ ttlSeconds: number, id: optional(number) }),
    answer: answer({ id: long, revision: long, served }),
  },
  'GET /v1/leases': {
    says: 'List the leases',
    answer: answer({ leases: listOf(Lease), served }),
  },
  'GET /v1/leases/': {
    says: 'Show a lease',
    rest: node,
    query: partial({ keys: flag }),
    answer: answer({ lease: Lease, keys: listOf(bytes), served }),
  },
  'POST /v1/leases/': {
    says: 'Prolong a lease',
    rest: `${node}/keep-alive`,
    answer: answer({ ttlSeconds: long, served }),
  },
  'DELETE /v1/leases/': {
    says: 'End a lease, and delete its keys',
    rest: node,
    answer: Written,
  },
  'POST /v1/login': {
    says: 'Get a token for `authorization: Bearer`',
    body: closed({ user: text, password: text }),
    answer: answer({ token: text, expiresAt: text, served }),
  },
  'GET /v1/auth': {
    says: 'Show users, roles and permissions',
    answer: answer({ enabled: flag, authRevision: long, caller: text, isRoot: flag, served }),
  },
  'POST /v1/auth': {
    says: 'Make one change of users, roles or permissions (docs/auth.md)',
    body: AuthChange,
    answer: anyObject,
  },
  'GET /v1/chain/members': {
    says: 'Show the chain, head to tail',
    query: partial({ stale: flag }),
    answer: answer({
      configuration: answer({
        version: long,
        length: whole,
        members: listOf(Member),
        others: listOf(Member),
      }),
    }),
  },
  'POST /v1/chain/members': {
    says: 'Add a node',
    body: closed({ id: text, address: text, spare: optional(orNull(flag)), ...expected }),
    answer: nothing,
  },
  'DELETE /v1/chain/members/': {
    says: 'Remove a node',
    rest: node,
    query: partial({ expectedEpoch: long }),
    answer: nothing,
  },
  'POST /v1/chain/members/': {
    says: 'Take a node out until it is restarted, or added again',
    rest: `${node}/drain`,
    body: closed(expected),
    answer: nothing,
  },
  'PUT /v1/chain/order': {
    says: 'Give the serving nodes another order',
    body: closed({ ids: listOf(text), ...expected }),
    answer: nothing,
  },
  'POST /v1/chain/recover': {
    says: 'Lossy: go on with the data of one waiting node',
    body: closed({ id: text, lostIds: listOf(text), ...expected }),
    answer: nothing,
  },
  'PUT /v1/chain/length': {
    says: 'Keep so many nodes in the chain, with spares',
    body: closed({ length: number, ...expected }),
    answer: nothing,
  },
  'GET /v1/status': {
    says: 'Show all that `keychaindb status` shows (docs/cli.md)',
    answer: anyObject,
  },
  'GET /v1/cluster/status': {
    says: 'Show the coordinators',
    answer: answer({
      members: textMap,
      leader: text,
      term: long,
      coordinators: listOf(anyObject),
    }),
  },
  'POST /v1/cluster/members': {
    says: 'Add a coordinator',
    body: closed({ id: text, address: text }),
    answer: nothing,
  },
  'DELETE /v1/cluster/members/': { says: 'Remove a coordinator', rest: node, answer: nothing },
  'POST /v1/cluster/leader': {
    says: 'Hand the leadership over',
    body: partial({ id: text }),
    answer: answer({ leader: text }),
  },
  'GET /v1/traces': {
    says: 'List the requests that failed, or were slow',
    answer: anyObject,
  },
  'GET /v1/traces/': {
    says: 'Show a trace, or the trace of the write that made a revision',
    rest: node,
    answer: anyObject,
  },
  'GET /livez': { says: 'Does the process run?' },
  'GET /readyz': { says: 'Can it serve?', query: partial({ verbose: flag, node: flag }) },
  'GET /healthz': {
    says: 'The same as JSON',
    answer: answer({ status: oneOf('SERVING', 'NOT_SERVING') }),
  },
  'GET /metrics': { says: 'Metrics for Prometheus' },
  'GET /v1/openapi.json': { says: 'This document', answer: anyObject },
} satisfies Record<string, ApiCall>;

/** The same table, for a call that is named only at run time. */
export const callsByName: Readonly<Record<string, ApiCall>> = apiCalls;
