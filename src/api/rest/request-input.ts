import { unescape as percentDecode } from 'node:querystring';
import type { Static, TObject, TSchema } from '@sinclair/typebox';
import { checked, parseJson } from '../../base/json-input.js';
import { badRequest, textOf } from '../json/fields.js';
import { closed } from '../json/schemas.js';
import { apiCalls, callsByName } from './api-calls.js';

/* The body and the query of a request, checked and typed by the schemas of its call. All throw BAD_REQUEST. */

type Calls = typeof apiCalls;
type CallWith<Part> = { [C in keyof Calls]: Calls[C] extends Part ? C : never }[keyof Calls];

const ofBody = { name: 'body' };
const ofValue = {
  name: 'body',
  hint: '; to store the bytes as they are, send content-type: application/octet-stream to PUT /v1/keys/KEY',
};

export function bodyOf<C extends CallWith<{ body: TSchema }>>(
  call: C,
  bytes: Uint8Array,
): Static<Calls[C]['body']> {
  const text = textOf(bytes, 'body', ': send a key of other bytes as keyBase64');
  const value = parseJson(text, call.includes('/v1/keys') ? ofValue : ofBody);
  return checked<Calls[C]['body']>(apiCalls[call].body, value, ofBody);
}

/** Keys may have any bytes, which a string cannot hold: read them with `keyIn`. */
export function queryOf<C extends CallWith<{ query: TObject }>>(
  call: C,
  query: string,
): Static<Calls[C]['query']> {
  return parametersOf<Calls[C]['query']>(apiCalls[call].query, query);
}

const noParameters = closed({});

/** Refuses every parameter of a call that has none. The other calls read theirs with `queryOf`. */
export function refuseNeedlessQuery(call: string, query: string): void {
  if (callsByName[call]?.query === undefined) parametersOf(noParameters, query);
}

function parametersOf<S extends TObject>(schema: S, query: string): Static<S> {
  const values: Record<string, unknown> = Object.create(null);
  for (const part of query === '' ? [] : query.split('&')) {
    const [name = ''] = part.split('=', 1);
    // Browsers and libraries add `_` to get past caches.
    if (part === '' || name === '_') continue;
    if (name in values) throw badRequest(name, 'it is given twice: send it once');
    const known = Object.hasOwn(schema.properties, name) ? schema.properties[name] : undefined;
    if (known && part === name) throw badRequest(name, `it has no value: write ${name}=VALUE`);
    values[name] = known ? typedValue(known, part.slice(name.length + 1)) : part;
  }
  return checked(schema, values, { member: 'parameter' });
}

/** Text that is not of the parameter's type stays text, for the check to refuse. */
function typedValue({ type, enum: words }: TSchema, encoded: string): unknown {
  const text = /[%+]/.test(encoded) ? percentDecode(encoded.replaceAll('+', ' ')) : encoded;
  // An empty switch or choice stands for its default.
  if (text === '' && (type === 'boolean' || words !== undefined)) return undefined;
  if (type === 'boolean' && (text === 'true' || text === 'false')) return text === 'true';
  return type === 'integer' && /^\d+$/.test(text) ? Number(text) : text;
}
