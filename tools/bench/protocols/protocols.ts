import { BinaryWriter } from '@bufbuild/protobuf/wire';
import { GetRequest, GetResponse, PutRequest } from '../../../src/gen/keychaindb/v1/kv.js';
import { field } from './fields.js';

/** The form of a read and a write in one system: messages, paths, JSON. */
export interface Protocol {
  readonly getPath: string;
  readonly putPath: string;
  get(key: string): Uint8Array;
  put(key: string, value: Uint8Array): Uint8Array;
  /** The value in the answer to `get`; undefined if the key is absent. */
  found(answer: Uint8Array): Uint8Array | undefined;
  readonly http: {
    readonly read: HttpShape;
    readonly write: HttpShape;
  };
}

/** A request over HTTP; `KEY` stands for the key, `VALUE` for the value in base64. */
export interface HttpShape {
  readonly method: 'GET' | 'POST';
  readonly path: string;
  readonly body: string;
  readonly isKeyBase64: boolean;
}

export type ProtocolName = 'keychaindb' | 'etcd';

export const protocols: Readonly<Record<ProtocolName, Protocol>> = {
  keychaindb: {
    getPath: '/keychaindb.v1.KV/Get',
    putPath: '/keychaindb.v1.KV/Put',
    get: (key) => GetRequest.encode({ key: Buffer.from(key), node: '' }).finish(),
    put: (key, value) =>
      PutRequest.encode({ key: Buffer.from(key), value, request: undefined }).finish(),
    found: (answer) => GetResponse.decode(answer).value,
    http: {
      read: { method: 'GET', path: '/v1/keys/KEY', body: '', isKeyBase64: false },
      write: {
        method: 'POST',
        path: '/v1/keys',
        body: '{"key":"KEY","value":"VALUE"}',
        isKeyBase64: false,
      },
    },
  },
  // etcd v3: rpc.proto, RangeRequest (linearizable by default), PutRequest, RangeResponse, and its JSON gateway.
  etcd: {
    getPath: '/etcdserverpb.KV/Range',
    putPath: '/etcdserverpb.KV/Put',
    get: (key) => new BinaryWriter().uint32(10).bytes(Buffer.from(key)).finish(),
    put: (key, value) =>
      new BinaryWriter().uint32(10).bytes(Buffer.from(key)).uint32(18).bytes(value).finish(),
    found: (answer) => {
      const kv = field(answer, 2);
      return kv === undefined ? undefined : field(kv, 5);
    },
    http: {
      read: { method: 'POST', path: '/v3/kv/range', body: '{"key":"KEY"}', isKeyBase64: true },
      write: {
        method: 'POST',
        path: '/v3/kv/put',
        body: '{"key":"KEY","value":"VALUE"}',
        isKeyBase64: true,
      },
    },
  },
};
