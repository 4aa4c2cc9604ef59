import type { Static, TProperties, TSchema } from 'typebox';
import * as Type from 'typebox';

/*
 * The JSON of requests and responses. The checks of requests, their static types and the OpenAPI document come from these
 * schemas. A schema with an `$id` is a named component of that document.
 */

export const listOf = Type.Array;
export const answer = Type.Object;
export const optional = Type.Optional;
export const text = Type.String();
export const flag = Type.Boolean();
export const whole = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
/** Numbers of 64 bits: JavaScript would round them. */
export const long = Type.String({ pattern: '^[0-9]+$' });
export const bytes = Type.String({ contentEncoding: 'base64' });
/** Requests may give a number as a number or as text. */
export const number = Type.Union([whole, long]);
export const anyObject = Type.Object({}, { additionalProperties: true });
export const textMap = Type.Object({}, { additionalProperties: text });

/** Go and other languages write null for an empty list and for an unset number or switch. */
export const orNull = <S extends TSchema>(schema: S) => Type.Union([schema, Type.Null()]);

export function oneOf<const Word extends string>(...words: readonly Word[]) {
  const literals = words.map((word) => Type.Literal(word));
  return Type.Unsafe<Word>(Type.Union(literals, { type: 'string', enum: words }));
}

/** An object of a request: it has these fields, and no others. */
export function closed<P extends TProperties>(fields: P, options: object = {}) {
  return Type.Object(fields, { ...options, additionalProperties: false });
}

/** An object of a request with any of these fields. */
export function partial<P extends TProperties>(fields: P, options: object = {}) {
  return Type.Partial(Type.Object(fields), { ...options, additionalProperties: false });
}

const exactlyOne = { minProperties: 1, maxProperties: 1 };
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
const putFields = { ...keyFields, ...valueFields, lease: number };

export const Value = partial({ ...valueFields, lease: number }, { $id: 'Value' });
export const Put = partial(putFields, { $id: 'Put' });

const Keys = partial(rangeFields);
export type KeysJson = Static<typeof Keys>;

const Comparison = partial(
  {
    ...keyFields,
    ...valueFields,
    keys: Keys,
    is: oneOf('=', '!=', '<', '>'),
    revision: orNull(number),
    createRevision: orNull(number),
    version: orNull(number),
    lease: number,
  },
  {
    $id: 'Comparison',
    description:
      'One of value, revision, createRevision, version and lease of a key, or of all keys of a range.',
  },
);
export type ComparisonJson = Static<typeof Comparison>;

const safeInteger = Type.Integer({
  minimum: Number.MIN_SAFE_INTEGER,
  maximum: Number.MAX_SAFE_INTEGER,
});
const operations = partial({
  get: partial(keyFields),
  put: partial({ ...putFields, keepValue: orNull(flag), keepLease: orNull(flag) }),
  delete: partial(keyFields),
  increment: partial({ ...keyFields, by: Type.Union([safeInteger, text]) }),
  append: partial({ ...keyFields, ...valueFields }),
  range: partial({
    ...rangeFields,
    limit: orNull(number),
    descending: orNull(flag),
    keysOnly: orNull(flag),
  }),
  deleteRange: Keys,
});
export type StepJson = Static<typeof operations> & { txn?: TxnJson };

export interface TxnJson {
  compare?: ComparisonJson[] | null;
  success?: StepJson[] | null;
  failure?: StepJson[] | null;
}

const stepFields = { ...operations.properties, txn: optional(Type.Ref('Txn')) };
const steps = optional(orNull(listOf(closed(stepFields, { $id: 'TxnStep', ...exactlyOne }))));
const compare = optional(orNull(listOf(Comparison)));
export const Txn = Type.Unsafe<TxnJson>(
  closed({ compare, success: steps, failure: steps }, { $id: 'Txn' }),
);

const named = closed({ name: text });
const withPassword = closed({ name: text, password: optional(text) });
const roleOfUser = closed({ user: text, role: text });
const permitted = partial({ ...keyFields, ...rangeFields }).properties;

export const AuthChange = partial(
  {
    addUser: withPassword,
    removeUser: named,
    setPassword: withPassword,
    grantRole: roleOfUser,
    revokeRole: roleOfUser,
    addRole: named,
    removeRole: named,
    grantPermission: closed({ role: text, access: oneOf('read', 'write', 'both'), ...permitted }),
    revokePermission: closed({ role: text, access: optional(text), ...permitted }),
    enable: closed({}),
    disable: closed({}),
    rotate: closed({}),
  },
  { $id: 'AuthChange', ...exactlyOne },
);
export type AuthChangeJson = Static<typeof AuthChange>;

export const Failure = answer(
  {
    code: Type.Integer({ description: 'The status of gRPC.' }),
    message: text,
    details: listOf(
      answer({
        '@type': text,
        reason: Type.String({ description: 'Programs decide by this name.' }),
        domain: text,
        metadata: textMap,
      }),
    ),
  },
  { $id: 'Error' },
);

export const served = answer(
  {
    node: text,
    epoch: long,
    watermark: long,
    askedTail: flag,
    chainId: whole,
    revision: optional(long),
  },
  { $id: 'Served', description: 'The node that answered, and the state of its data.' },
);
const stored = {
  value: bytes,
  revision: long,
  createRevision: long,
  version: long,
  lease: optional(long),
};
const page = Type.String({
  contentEncoding: 'base64',
  description: 'Names the next page; empty after the last one.',
});
const Entry = answer({ key: bytes, ...stored, valueBytes: optional(whole) }, { $id: 'Entry' });
const time = optional(
  Type.String({ description: 'When the revision was written: ISO 8601, UTC.' }),
);
const author = optional(
  Type.Partial(answer({ user: text, address: text, certificate: text, via: text, reason: text }), {
    $id: 'Author',
    description: 'Who made the change. It needs withAuthor, and the role root.',
  }),
);
const versions = listOf(answer({ deleted: flag, ...stored, time, author }));
const change = answer({
  key: bytes,
  deleted: flag,
  ...stored,
  previous: optional(answer(stored)),
  time,
  author,
});
const results = listOf(anyObject, { description: 'One for each step that ran.' });

export const Stored = answer({ ...stored, served }, { $id: 'Stored' });
export const Range = answer(
  {
    entries: listOf(Entry),
    revision: long,
    count: long,
    bytes: optional(long),
    page,
    time,
    revisionAtTime: optional(long),
    served,
  },
  { $id: 'Range' },
);
export const History = answer(
  { versions, revision: long, more: flag, historyFrom: long, served },
  { $id: 'History' },
);
export const Changes = answer({ revision: long, changes: listOf(change) }, { $id: 'Changes' });
export const Written = answer({ revision: long, served }, { $id: 'Written' });
export const Deleted = answer({ revision: long, existed: flag, served }, { $id: 'Deleted' });
export const TxnAnswer = answer(
  { succeeded: flag, revision: long, results, served },
  { $id: 'TxnAnswer' },
);
export const Lease = answer(
  { id: long, ttlSeconds: long, leftMs: long, keyCount: long },
  { $id: 'Lease' },
);
export const Member = answer(
  {
    id: text,
    address: text,
    state: oneOf('SERVING', 'JOINING', 'SYNCING', 'WAITING', 'OFFLINE', 'LASTSRV'),
    incarnation: long,
    drained: flag,
    spare: flag,
    note: text,
  },
  { $id: 'Member' },
);
