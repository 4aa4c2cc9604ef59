import type { Static, TSchema } from '@sinclair/typebox';
import { type TypeCheck, TypeCompiler } from '@sinclair/typebox/compiler';
import { type ValueError, ValueErrorType } from '@sinclair/typebox/errors';
import { printParseErrorCode, visit } from 'jsonc-parser';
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

const compiled = new WeakMap<TSchema, TypeCheck<TSchema>>();

/** Returns the value if it fits the schema. An error names the path and, for an unknown member, the nearest known name. */
export function checked<S extends TSchema>(
  schema: S,
  value: unknown,
  wording: Wording = {},
): Static<S> {
  let check = compiled.get(schema);
  if (check === undefined) {
    check = TypeCompiler.Compile(schema);
    compiled.set(schema, check);
  }
  if (check.Check(value)) return value;
  throw explained(bestOf(check.Errors(value)), wording);
}

/** An unknown member is often the misspelling of a missing one, so it goes before the other errors of its object. */
function bestOf(errors: Iterable<ValueError>): ValueError {
  const first: ValueError[] = [];
  for (const error of errors) if (first.push(error) === 8) break;
  const unknown = first.find(({ type }) => type === ValueErrorType.ObjectAdditionalProperties);
  const best = unknown ?? first[0];
  if (best === undefined) throw new KeychainError('INTERNAL', 'a check failed without an error');
  const variants: readonly TSchema[] = best.schema['anyOf'] ?? [];
  const ofList = best.errors[variants.findIndex(({ type }) => type === 'array')];
  return ofList !== undefined && Array.isArray(best.value) ? bestOf(ofList) : best;
}

function explained({ type, schema, value, path: pointer }: ValueError, wording: Wording): Error {
  const path = pointer
    .split('/')
    .slice(1)
    .map((part) => (/^\d+$/.test(part) ? +part : part.replaceAll('~1', '/').replaceAll('~0', '~')));
  const known = Object.keys(schema['properties'] ?? {});
  const { member = 'field' } = wording;
  switch (type) {
    case ValueErrorType.ObjectAdditionalProperties: {
      const near = nearestName(String(path.at(-1)), known);
      const all = known.length > 0 ? `known are ${known.join(', ')}` : `no ${member} is taken here`;
      return refusal(path, `unknown ${member}: ${near ? `did you mean "${near}"?` : all}`, wording);
    }
    case ValueErrorType.ObjectRequiredProperty:
      return refusal(path, 'it is missing', wording);
    case ValueErrorType.ObjectMinProperties:
      return refusal(path, `it is empty: send one of ${known.join(', ')}`, wording);
    case ValueErrorType.ObjectMaxProperties: {
      const [first = '', second] = Object.keys(value as object);
      return refusal([...path, first], `it stands beside ${second}: send one of them`, wording);
    }
    default: {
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

function expectedBy({ type, pattern, enum: words, const: only, anyOf }: TSchema): string {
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
