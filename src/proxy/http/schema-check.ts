import { KeychainError } from '../../base/errors.js';
import { nearestName } from '../../base/nearest-name.js';
import { type Schema, schemas } from './api-schemas.js';

/*
 * Refuses the input that the readers of fields would ignore or misread, by the schemas of the OpenAPI document. An ignored field
 * is dangerous: without its condition a write always runs, and without its ends a range has all keys. All throw BAD_REQUEST.
 */

type Fields = Readonly<Record<string, Schema>>;

/** Each transaction adds three levels, and transactions nest at most 16 deep. */
const depthMax = 64;

/** Refuses unknown fields, lone surrogates and deep nesting. The readers check the types. */
export function checkBody(value: unknown, given: Schema, path = '', depth = 0): void {
  if (typeof value === 'string' && !value.isWellFormed()) {
    throw refusal(path, 'it has a lone surrogate, which UTF-8 cannot encode: send bytes as base64');
  }
  if (typeof value !== 'object' || value === null) return;
  if (depth > depthMax) throw refusal('body', `it is nested more than ${depthMax} levels deep`);
  const { items, properties } = resolved(given) as { items?: Schema; properties?: Fields };
  if (Array.isArray(value)) {
    if (items === undefined) return;
    for (const [i, item] of value.entries()) checkBody(item, items, `${path}[${i}]`, depth + 1);
  } else if (properties !== undefined) {
    for (const [name, field] of Object.entries(value)) {
      const at = path === '' ? name : `${path}.${name}`;
      checkBody(field, schemaOf(properties, name, at, 'field'), at, depth + 1);
    }
  }
}

/** Refuses unknown and repeated parameters, and words that a switch or an enum does not have. */
export function checkQuery(query: string, parameters: Fields = {}): void {
  const seen = new Set<string>();
  for (const part of query.split('&')) {
    const [name = '', value] = part.split('=', 2);
    // Browsers and libraries add `_` to get past caches.
    if (part === '' || name === '_') continue;
    const { type, enum: listed } = schemaOf(parameters, name, name, 'parameter');
    if (seen.has(name)) throw refusal(name, 'it is given twice: send it once');
    seen.add(name);
    const words = type === 'boolean' ? ['true', 'false'] : (listed as string[] | undefined);
    // An empty value stands for the default.
    if (value === '') continue;
    if (value === undefined) throw refusal(name, `it has no value: write ${name}=VALUE`);
    if (words?.includes(value) === false) throw refusal(name, `it is ${words.join(' or ')}`);
  }
}

function resolved(schema: Schema): Schema {
  const { $ref } = schema;
  if (typeof $ref !== 'string') return schema;
  return schemas[$ref.slice($ref.lastIndexOf('/') + 1) as keyof typeof schemas];
}

function schemaOf(known: Fields, name: string, path: string, kind: string): Schema {
  const schema = Object.hasOwn(known, name) ? known[name] : undefined;
  if (schema !== undefined) return schema;
  const names = Object.keys(known);
  const near = nearestName(name, names);
  const all = names.length === 0 ? `no ${kind} is taken here` : `known are ${names.join(', ')}`;
  throw refusal(path, `unknown ${kind}: ${near === undefined ? all : `did you mean "${near}"?`}`);
}

function refusal(path: string, message: string): KeychainError {
  const field = path.slice(path.lastIndexOf('.') + 1, path.lastIndexOf('.') + 100);
  return new KeychainError('BAD_REQUEST', `${path.slice(0, 500)}: ${message}`, { field });
}
