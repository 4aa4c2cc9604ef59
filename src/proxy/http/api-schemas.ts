/* The JSON of requests and answers, as JSON Schema. Answers have all their fields, unless a line says otherwise. */

export type Schema = Readonly<Record<string, unknown>>;
type Fields = Readonly<Record<string, Schema>>;

export const text: Schema = { type: 'string' };
export const flag: Schema = { type: 'boolean' };
export const whole: Schema = { type: 'integer', minimum: 0 };
/** Numbers of 64 bits: JavaScript would round them. */
export const long: Schema = { type: 'string', pattern: '^[0-9]+$' };
export const bytes: Schema = { type: 'string', contentEncoding: 'base64' };
/** Requests may give a number as a number, too. */
const number: Schema = { oneOf: [whole, long] };

export const listOf = (items: Schema): Schema => ({ type: 'array', items });
export const ref = (name: keyof typeof schemas): Schema => ({
  $ref: `#/components/schemas/${name}`,
});
export const oneOf = (...words: readonly string[]): Schema => ({ type: 'string', enum: words });

/** An object with all of these fields. */
export function answer(fields: Fields, sometimes: Fields = {}): Schema {
  const properties = { ...fields, ...sometimes };
  return { type: 'object', required: Object.keys(fields), properties };
}

/** An object with any of these fields. */
export function body(properties: Fields, ...required: readonly string[]): Schema {
  return { type: 'object', properties, ...(required.length > 0 && { required }) };
}

const served: Schema = { $ref: '#/components/schemas/Served' };
const stored = { value: bytes, revision: long, createRevision: long, version: long };
const ofLease = { lease: long };
const keyFields = { key: text, keyBase64: bytes };
const valueFields = { value: bytes, valueText: text };
const rangeFields = {
  prefix: text,
  from: text,
  to: text,
  prefixBase64: bytes,
  fromBase64: bytes,
  toBase64: bytes,
};
const steps = listOf({ $ref: '#/components/schemas/TxnStep' });
const txnFields = {
  compare: listOf({ $ref: '#/components/schemas/Comparison' }),
  success: steps,
  failure: steps,
};

export const schemas = {
  Error: answer({
    code: { type: 'integer', description: 'The status of gRPC.' },
    message: text,
    details: listOf(
      answer({
        '@type': text,
        reason: { type: 'string', description: 'Programs decide by this name.' },
        domain: text,
        metadata: { type: 'object', additionalProperties: text },
      }),
    ),
  }),
  Served: {
    ...answer(
      { node: text, epoch: long, watermark: long, askedTail: flag, chainId: whole },
      { revision: long },
    ),
    description: 'The node that answered, and the state of its data.',
  },
  Stored: answer({ ...stored, served }, ofLease),
  Entry: answer({ key: bytes, ...stored }, ofLease),
  Range: answer({
    entries: listOf({ $ref: '#/components/schemas/Entry' }),
    revision: long,
    count: long,
    page: { ...bytes, description: 'Names the next page; empty after the last one.' },
    served,
  }),
  History: answer({
    versions: listOf(answer({ deleted: flag, ...stored }, ofLease)),
    revision: long,
    more: flag,
    historyFrom: long,
    served,
  }),
  Changes: answer({
    revision: long,
    changes: listOf(
      answer(
        { key: bytes, deleted: flag, ...stored },
        { ...ofLease, previous: answer(stored, ofLease) },
      ),
    ),
  }),
  Written: answer({ revision: long, served }),
  Value: body({ ...valueFields, lease: number }),
  Put: body({ ...keyFields, ...valueFields, lease: number }),
  Deleted: answer({ revision: long, existed: flag, served }),
  Comparison: {
    ...body({
      ...keyFields,
      ...valueFields,
      keys: body(rangeFields),
      is: oneOf('=', '!=', '<', '>'),
      revision: number,
      createRevision: number,
      version: number,
      lease: number,
    }),
    description:
      'One of value, revision, createRevision, version and lease of a key, or of all keys of a range.',
  },
  TxnStep: {
    ...body({
      get: body(keyFields),
      put: body({ ...keyFields, ...valueFields, lease: number, keepValue: flag, keepLease: flag }),
      delete: body(keyFields),
      increment: body({ ...keyFields, by: { type: ['integer', 'string'] } }),
      append: body({ ...keyFields, ...valueFields }),
      range: body({ ...rangeFields, limit: number, descending: flag, keysOnly: flag }),
      deleteRange: body(rangeFields),
      txn: body(txnFields),
    }),
    minProperties: 1,
    maxProperties: 1,
  },
  Txn: body(txnFields),
  AuthChange: {
    ...body({
      addUser: body({ name: text, password: text }, 'name'),
      removeUser: body({ name: text }, 'name'),
      setPassword: body({ name: text, password: text }, 'name'),
      grantRole: body({ user: text, role: text }, 'user', 'role'),
      revokeRole: body({ user: text, role: text }, 'user', 'role'),
      addRole: body({ name: text }, 'name'),
      removeRole: body({ name: text }, 'name'),
      grantPermission: body(
        { role: text, access: oneOf('read', 'write', 'both'), ...keyFields, ...rangeFields },
        'role',
        'access',
      ),
      revokePermission: body({ role: text, access: text, ...keyFields, ...rangeFields }, 'role'),
      enable: body({}),
      disable: body({}),
    }),
    minProperties: 1,
    maxProperties: 1,
  },
  TxnAnswer: answer({
    succeeded: flag,
    revision: long,
    results: listOf({ type: 'object', description: 'One for each step that ran.' }),
    served,
  }),
  Lease: answer({ id: long, ttlSeconds: long, leftMs: long, keyCount: long }),
  Member: answer({
    id: text,
    address: text,
    state: oneOf('SERVING', 'JOINING', 'SYNCING', 'WAITING', 'OFFLINE', 'LASTSRV'),
    incarnation: long,
    drained: flag,
    spare: flag,
    note: text,
  }),
} as const satisfies Record<string, Schema>;
