import type { Fields } from '../../../../tools/lab/etcd-api/client.js';

/*
 * The words of a conversation. Each function makes one step.
 *
 * Keys and values are written as text. A revision may be written as 'R', 'R+1', 'R+2' …: R is the revision of the data when the
 * case begins.
 */

export type Step =
  /** Calls a method and shows the answer: all of it, or only these parts. */
  | { readonly call: string; readonly request: Fields; readonly shown?: readonly string[] }
  /** Calls a method that waits. */
  | { readonly begin: string; readonly method: string; readonly request: Fields }
  /** Shows the answer to such a call. */
  | { readonly end: string }
  | { readonly open: string; readonly method: string }
  | { readonly send: string; readonly message: Fields }
  /** Shows the messages that arrived since the last read. */
  | { readonly read: string }
  | { readonly halfClose: string }
  /** Shows whether it worked. From then on each call and stream has the token; '': none. */
  | { readonly login: string; readonly password: string };

/** A conversation with an empty store. etcd's answers to it are in test/fixtures/etcd/answers.json. */
export interface Case {
  readonly title: string;
  readonly steps: readonly Step[];
}

export const call = (method: string, request: Fields, shown?: readonly string[]): Step =>
  shown === undefined ? { call: method, request } : { call: method, request, shown };

export const put = (key: string, value: string, more?: Fields): Step =>
  call('Put', { key, value, ...more });
export const get = (key: string, more?: Fields): Step => call('Range', { key, ...more });
export const del = (key: string, more?: Fields): Step => call('DeleteRange', { key, ...more });
export const compact = (revision: string, more?: Fields): Step =>
  call('Compact', { revision, ...more });
export const txn = (
  compare: readonly Fields[],
  success: readonly Fields[],
  failure: readonly Fields[] = [],
): Step => call('Txn', { compare, success, failure });
export const grant = (ID: string, TTL: string): Step => call('LeaseGrant', { ID, TTL });

export const begin = (name: string, method: string, request: Fields): Step => ({
  begin: name,
  method,
  request,
});
export const end = (name: string): Step => ({ end: name });

export const open = (stream: string, method: string): Step => ({ open: stream, method });
export const send = (stream: string, message: Fields): Step => ({ send: stream, message });
export const read = (stream: string): Step => ({ read: stream });
export const halfClose = (stream: string): Step => ({ halfClose: stream });
export const login = (user = '', password = ''): Step => ({ login: user, password });
export const watch = (stream: string, request: Fields): Step =>
  send(stream, { create_request: request });

/** Operations and conditions of a transaction. */
export const inTxn = {
  put: (key: string, value: string, more?: Fields): Fields => ({
    request_put: { key, value, ...more },
  }),
  get: (key: string, more?: Fields): Fields => ({ request_range: { key, ...more } }),
  del: (key: string, more?: Fields): Fields => ({ request_delete_range: { key, ...more } }),
  txn: (nested: Fields): Fields => ({ request_txn: nested }),
};
export const is = (
  key: string,
  target: string,
  result: string,
  field: string,
  value: string,
): Fields => ({ key, target, result, [field]: value });
