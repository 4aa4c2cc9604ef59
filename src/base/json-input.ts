import { printParseErrorCode, visit } from 'jsonc-parser';
import type { Static, TSchema } from 'typebox';
import { Compile, type Validator } from 'typebox/schema';
import { KeychainError, tooManyItems } from './errors.js';
import { forEachName, hasMoreValuesThan, isDeeperThan, parseExactly } from './json-text.js';
import { requestItemsMax } from './memory-bounds.js';
import { nearestName } from './nearest-name.js';

/*
 * The one reader of JSON that users write: request bodies, transactions, import lines and the config file. It refuses what
 * would be ignored or misread: without its condition a write always runs, and without its ends a range has all keys.
 *
 * Valid input passes `parseExactly` and a compiled TypeBox check. Only wrong input goes to jsonc-parser, to say where it is
 * wrong. The libraries take a while to load, so client commands import this module only when they need it.
 */

/** How errors, all of them BAD_REQUEST, speak of the input. */
export interface Wording {
  /** Names the whole input. */
  readonly name?: string;
  /** What its members are called; by default "field". */
  readonly member?: string;
  /** Follows a syntax error. */
  readonly hint?: string;
  /** The input is one line of a file, and the caller names that line. */
  readonly isLine?: boolean;
}

type Path = readonly (string | number)[];

/** Each transaction adds three levels, and transactions nest at most 16 deep. */
const depthMax = 64;

/** JSON.parse that also refuses duplicate members, lone surrogates and deep nesting, and names line and column. */
export function parseJson(text: string, wording: Wording = {}): unknown {
  let why = 'it has a duplicate member';
  // JSON.parse would spend the memory of all levels first.
  if (isDeeperThan(depthMax, text)) throwFirstFault(text, wording);
  try {
    const value = parseExactly(text);
    // JSON.parse keeps the last one of duplicate members, so the value then has fewer than the text.
    if (membersOfValue(value) === membersOfText(text)) return value;
  } catch (error) {
    why = `it is not JSON: ${(error as Error).message}`;
  }
  throwFirstFault(text, wording);
  throw refusal([], why, wording);
}

/** Call this before a server parses a client's JSON. Throws REQUEST_TOO_LARGE. */
export function checkItems(text: string): void {
  if (hasMoreValuesThan(requestItemsMax, text)) throw tooManyItems(requestItemsMax);
}

/** NaN if the value has a lone surrogate. */
function membersOfValue(value: unknown): number {
  if (typeof value === 'string') return value.isWellFormed() ? 0 : Number.NaN;
  if (typeof value !== 'object' || value === null) return 0;
  const parts = Array.isArray(value) ? value : Object.values(value);
  let count = parts === value ? 0 : parts.length;
  for (const part of parts) count += membersOfValue(part);
  return count;
}

function membersOfText(text: string): number {
  let count = 0;
  forEachName(text, () => {
    count += 1;
  });
  return count;
}

function throwFirstFault(text: string, wording: Wording): void {
  const fail = (path: Path, what: string, line: number, column: number, hint = ''): never => {
    const place = `${wording.isLine ? '' : `line ${line + 1}, `}column ${column + 1}`;
    throw refusal(path, `${what} at ${place}${hint}`, wording);
  };
  /** The names so far in each open object or array. */
  const open: Set<string>[] = [];
  const begin = (_offset: number, _length: number, line: number, column: number): void => {
    if (open.push(new Set()) <= depthMax) return;
    fail([], `it is nested more than ${depthMax} levels deep`, line, column);
  };
  const visitor: Parameters<typeof visit>[1] = {
    onObjectBegin: begin,
    onArrayBegin: begin,
    onObjectEnd: () => open.pop(),
    onArrayEnd: () => open.pop(),
    onObjectProperty: (name, _offset, _length, line, column, path) => {
      if (open.at(-1)?.has(name)) fail([...path(), name], 'it is given twice', line, column);
      open.at(-1)?.add(name);
    },
    onLiteralValue: (value: unknown, _offset, _length, line, column, path) => {
      if (typeof value !== 'string' || value.isWellFormed()) return;
      const hint = ', which UTF-8 cannot encode: send bytes as base64';
      fail(path(), 'it has a lone surrogate', line, column, hint);
    },
    onError: (code, _offset, _length, line, column) => {
      const what = printParseErrorCode(code).replaceAll(/\B[A-Z]/g, ' $&');
      fail([], `it is not JSON: ${what.toLowerCase()}`, line, column, wording.hint);
    },
  };
  visit(text, visitor, { disallowComments: true });
}

/** The keywords of JSON Schema that our schemas use. */
export interface JsonSchema {
  readonly $id?: string;
  /** Always names the outermost schema. */
  readonly $ref?: string;
  readonly type?: string;
  readonly const?: unknown;
  readonly enum?: readonly string[];
  readonly pattern?: string;
  readonly contentEncoding?: string;
  readonly anyOf?: readonly JsonSchema[];
  readonly items?: JsonSchema;
  readonly properties?: Readonly<Record<string, JsonSchema>>;
  /** Has one pattern, which stands for every name. */
  readonly patternProperties?: Readonly<Record<string, JsonSchema>>;
  readonly additionalProperties?: unknown;
  readonly required?: readonly string[];
  readonly minProperties?: number;
  readonly maxProperties?: number;
}

/** Returns the value if it fits the schema. An error names the path and, for an unknown member, the nearest known name. */
export function checked<S extends TSchema>(
  schema: S,
  value: unknown,
  wording: Wording = {},
): Static<S> {
  if (fits(schema, value, schema)) return value as Static<S>;
  throw explained(bestFault({ schema, value, path: [] }, schema), wording);
}

const compiled = new WeakMap<JsonSchema, Validator>();

function fits(schema: JsonSchema, value: unknown, root: JsonSchema): boolean {
  let validator = compiled.get(schema);
  if (validator === undefined) {
    validator = Compile<TSchema>(root.$id ? { [root.$id]: root } : {}, schema);
    compiled.set(schema, validator);
  }
  return validator.Check(value);
}

interface Part {
  readonly schema: JsonSchema;
  readonly value: unknown;
  readonly path: Path;
}

interface Fault extends Part {
  readonly kind: 'unknown' | 'missing' | 'empty' | 'several' | 'mistyped';
}

/** An unknown member is often the misspelling of a missing one, so it goes before the other faults of its object. */
function bestFault(part: Part, root: JsonSchema): Fault {
  const first = [...faultsOf(part, root).take(8)];
  const best = first.find(({ kind }) => kind === 'unknown') ?? first[0];
  if (best === undefined) throw new KeychainError('INTERNAL', 'a check failed without an error');
  const list = best.schema.anyOf?.find(({ type }) => type === 'array');
  return list && Array.isArray(best.value) ? bestFault({ ...best, schema: list }, root) : best;
}

/** Lazy, unlike TypeBox's `Errors`: that visits the whole input, however many faults it has found. */
function* faultsOf(part: Part, root: JsonSchema): Generator<Fault> {
  const { value, path } = part;
  const schema = part.schema.$ref === undefined ? part.schema : root;
  if (Array.isArray(value) && schema.items !== undefined) {
    for (const [at, item] of value.entries()) {
      yield* faultsOf({ schema: schema.items, value: item, path: [...path, at] }, root);
    }
  } else if (schema.type === 'object' && isObject(value)) {
    yield* faultsOfObject(schema, value, path, root);
  } else if (!fits(schema, value, root)) yield { kind: 'mistyped', schema, value, path };
}

function* faultsOfObject(
  schema: JsonSchema,
  value: Readonly<Record<string, unknown>>,
  path: Path,
  root: JsonSchema,
): Generator<Fault> {
  const { properties = {}, required = [], minProperties = 0, maxProperties = Infinity } = schema;
  const [ofAnyName] = Object.values(schema.patternProperties ?? {});
  const pathTo = (name: string): Path => [...path, /^\d+$/.test(name) ? Number(name) : name];
  const names = Object.keys(value);
  if (names.length < minProperties) yield { kind: 'empty', schema, value, path };
  if (names.length > maxProperties) yield { kind: 'several', schema, value, path };
  for (const name of required) {
    if (!Object.hasOwn(value, name)) yield { kind: 'missing', schema, value, path: pathTo(name) };
  }
  for (const name of names) {
    if (ofAnyName !== undefined)
      yield* faultsOf({ schema: ofAnyName, value: value[name], path: pathTo(name) }, root);
    else if (schema.additionalProperties === false && !Object.hasOwn(properties, name))
      yield { kind: 'unknown', schema, value, path: pathTo(name) };
  }
  for (const name of Object.keys(properties)) {
    if (value[name] === undefined && !required.includes(name)) continue;
    yield* faultsOf(
      { schema: properties[name] ?? {}, value: value[name], path: pathTo(name) },
      root,
    );
  }
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function explained({ kind, schema, value, path }: Fault, wording: Wording): Error {
  const known = Object.keys(schema.properties ?? {});
  const { member = 'field' } = wording;
  switch (kind) {
    case 'unknown': {
      const near = nearestName(String(path.at(-1)), known);
      const all = known.length > 0 ? `known are ${known.join(', ')}` : `no ${member} is taken here`;
      return refusal(path, `unknown ${member}: ${near ? `did you mean "${near}"?` : all}`, wording);
    }
    case 'missing':
      return refusal(path, 'it is missing', wording);
    case 'empty':
      return refusal(path, `it is empty: send one of ${known.join(', ')}`, wording);
    case 'several': {
      const [first = '', second] = Object.keys(value as object);
      return refusal([...path, first], `it stands beside ${second}: send one of them`, wording);
    }
    case 'mistyped': {
      const isRounded = typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER;
      const hint = isRounded ? ': JSON rounds a number that is so large' : '';
      return refusal(path, `it is not ${expectedBy(schema)}${hint}`, wording);
    }
  }
}

const typeNames: Readonly<Record<string, string>> = {
  array: 'a list',
  boolean: 'true or false',
  integer: 'a whole number',
  number: 'a number',
  object: 'a JSON object',
  string: 'a string',
};

function expectedBy({ type = '', pattern, enum: words, const: only, anyOf }: JsonSchema): string {
  if (only !== undefined) return JSON.stringify(only);
  if (words !== undefined) return words.join(' or ');
  if (pattern !== undefined) return 'a string of digits';
  return anyOf?.map(expectedBy).filter(Boolean).join(' or ') ?? typeNames[type] ?? '';
}

function refusal(path: Path, message: string, { name = '' }: Wording): KeychainError {
  const steps = path.map((step) => (typeof step === 'number' ? `[${step}]` : `.${step}`));
  const place = steps.join('').replace(/^\./, '').slice(0, 500) || name;
  const field = (path.findLast((step) => typeof step === 'string') ?? name).slice(0, 100);
  return new KeychainError('BAD_REQUEST', place ? `${place}: ${message}` : message, { field });
}
