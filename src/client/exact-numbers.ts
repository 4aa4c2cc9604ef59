import { endOfString } from '../base/json-text.js';

/*
 * JSON has numbers of any length, and other languages store 64-bit ids and exact decimals in it. JavaScript rounds them when it reads
 * them. So a function that changes one field of a value would change these numbers too. This file puts their digits back:
 *
 * - A number that still has its place and its value keeps its text.
 * - An integer beyond 2^53 also keeps its text at another place, or in another key of the same call.
 * - If it is not certain which text a number had, the write is refused.
 */

interface Literal {
  /** Its place in the value: the JSON text of each name and index. */
  readonly path: string;
  readonly text: string;
  readonly start: number;
  readonly value: number;
}

/** Its message names the place, and not the number, which may be a secret. */
export class InexactNumber extends Error {}

/**
 * @param next the new value, from JSON.stringify
 * @param before the stored value that it replaces
 * @param read all stored values that the function got
 */
export function withExactNumbers(
  next: string,
  before: string | undefined,
  read: readonly string[],
): string {
  const stored = new Map(read.map((text) => [text, literalsIn(text)]));
  const all = [...stored.values()].flat();
  if (all.every(({ text, value }) => text === String(value))) return next;
  const own = new Map(stored.get(before ?? '')?.map((literal) => [literal.path, literal]));
  const rounded = roundedAmong(all);
  const written = literalsIn(next);
  const values = new Map(written.map(({ path, value }) => [path, value]));
  const isInPlace = ({ path, text, value }: Literal): boolean =>
    own.get(path)?.text === text && values.get(path) === value;
  let result = '';
  let copied = 0;
  for (const { path, text, start, value } of written) {
    const old = own.get(path);
    const source = rounded.get(value);
    const isLarge = Math.abs(value) > Number.MAX_SAFE_INTEGER;
    const stays = old?.value === value;
    // An ordinary integer, such as 1, may be new although a stored fraction rounds to it, if that fraction is still in its place.
    const mayBeMoved = source && !(Number.isSafeInteger(value) && isInPlace(source.literal));
    if (
      source &&
      ((source.isAmbiguous && (stays || isLarge)) || (mayBeMoved && !isLarge && !stays))
    )
      throw new InexactNumber(placeOf(path));
    result +=
      next.slice(copied, start) + (stays ? old.text : mayBeMoved ? source.literal.text : text);
    copied = start + text.length;
  }
  return result + next.slice(copied);
}

interface Rounded {
  readonly literal: Literal;
  /** Different stored numbers round to this value. */
  readonly isAmbiguous: boolean;
}

/** The numbers that JavaScript cannot hold, by the value that it reads. */
function roundedAmong(literals: readonly Literal[]): ReadonlyMap<number, Rounded> {
  const rounded = new Map<number, Rounded>();
  for (const literal of literals) {
    if (isRounded(literal)) rounded.set(literal.value, { literal, isAmbiguous: false });
  }
  for (const { text, value } of literals) {
    const { literal } = rounded.get(value) ?? {};
    if (literal !== undefined && decimalOf(literal.text) !== decimalOf(text))
      rounded.set(value, { literal, isAmbiguous: true });
  }
  return rounded;
}

function isRounded({ text, value }: Literal): boolean {
  if (!Number.isFinite(value) || text === String(value)) return false;
  const decimal = decimalOf(text);
  if (decimal === decimalOf(String(value))) return false;
  // C and Python print a double with up to 17 digits, of which the last ones say nothing: 0.10000000000000001.
  return Number.isInteger(value) || decimal !== decimalOf(value.toPrecision(17));
}

/** One text for all spellings of a number: 1.50 and 15e-1 are both 15e-1. */
function decimalOf(text: string): string {
  const [, sign = '', whole = '', fraction = '', exponent = '0'] =
    /^(-?)(\d+)(?:\.(\d+))?(?:e(.+))?$/i.exec(text) ?? [];
  const digits = (whole + fraction).replace(/^0+/, '');
  let end = digits.length;
  while (digits[end - 1] === '0') end -= 1;
  const power = Number(exponent) - fraction.length + digits.length - end;
  return end === 0 ? '0' : `${sign}${digits.slice(0, end)}e${power}`;
}

/** The numbers of valid JSON, in their order. */
function literalsIn(json: string): Literal[] {
  const literals: Literal[] = [];
  const path: (string | number)[] = [];
  const tokens = /["{}[\],:]|-?\d[\d.eE+-]*/g;
  let lastString = '';
  for (let token = tokens.exec(json); token !== null; token = tokens.exec(json)) {
    const { 0: text, index: start } = token;
    const step = path.at(-1);
    if (text === '"') {
      tokens.lastIndex = endOfString(json, start);
      lastString = json.slice(start, tokens.lastIndex);
    } else if (text === ':') path[path.length - 1] = JSON.parse(lastString) as string;
    else if (text === '{' || text === '[') path.push(text === '{' ? '' : 0);
    else if (text === '}' || text === ']') path.pop();
    else if (text !== ',')
      literals.push({ path: JSON.stringify(path), text, start, value: Number(text) });
    else if (typeof step === 'number') path[path.length - 1] = step + 1;
  }
  return literals;
}

function placeOf(path: string): string {
  return (JSON.parse(path) as readonly unknown[]).join('.') || 'the top';
}
