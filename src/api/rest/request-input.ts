import { unescape as percentDecode } from 'node:querystring';
import type { Static, TObject, TSchema } from '@sinclair/typebox';
import { checked, parseJson } from '../../base/json-input.js';
import { switchIn } from '../../base/typed-values.js';
import { badRequest, textOf } from '../json/fields.js';
import { closed } from '../json/schemas.js';
import { apiCalls } from './api-calls.js';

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
const ofQuery = { member: 'parameter' };

/** Refuses every parameter. For the calls that have none: the others read theirs with `queryOf`. */
export function refuseQuery(query: string): void {
  parametersOf(noParameters, query);
}

/** Refuses every field. For the calls that have no body: clients may still send `{}` or `null`. */
export function refuseBody(bytes: Uint8Array): void {
  const text = textOf(bytes, 'body');
  if (text.trim() !== '') checked(noParameters, parseJson(text, ofBody) ?? {}, ofBody);
}

function parametersOf<S extends TObject>(schema: S, query: string): Static<S> {
  const values: Record<string, unknown> = {};
  for (let from = 0, to = 0; from < query.length; from = to + 1) {
    to = query.indexOf('&', from);
    if (to < 0) to = query.length;
    const mark = query.indexOf('=', from);
    const hasValue = mark >= 0 && mark < to;
    const name = query.slice(from, hasValue ? mark : to);
    // Browsers and libraries add `_` to get past caches.
    if (from === to || name === '_') continue;
    const known = Object.hasOwn(schema.properties, name) ? schema.properties[name] : undefined;
    // The check refuses the name, and suggests a known one.
    if (known === undefined) return checked(schema, { [name]: '' }, ofQuery);
    if (Object.hasOwn(values, name)) throw badRequest(name, 'it is given twice: send it once');
    if (!hasValue) throw badRequest(name, `it has no value: write ${name}=VALUE`);
    values[name] = typedValue(known, query.slice(mark + 1, to));
  }
  return checked(schema, values, ofQuery);
}

/** Text that is not of the parameter's type stays text, for the check to refuse. */
function typedValue({ type, enum: words }: TSchema, encoded: string): unknown {
  const text = /[%+]/.test(encoded) ? percentDecode(encoded.replaceAll('+', ' ')) : encoded;
  // An empty switch or choice stands for its default.
  if (text === '' && (type === 'boolean' || words !== undefined)) return undefined;
  if (type === 'boolean') return switchIn(text) ?? text;
  return type === 'integer' && /^\d+$/.test(text) ? Number(text) : text;
}
