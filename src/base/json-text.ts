/*
 * JSON.parse of Node 26.0 can misread a member name that has an escape. After {"a":1,"\\":1}, it reads {"a":1,"\"":1} with the names of
 * the first object. Strings that are not names are read correctly.
 */

/** JSON.parse for text in which users choose the member names. */
export function parseExactly(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (!text.includes('\\')) return value;
  let hasEscapedName = false;
  forEachName(text, (start, end) => {
    hasEscapedName ||= text.slice(start, end).includes('\\');
  });
  return hasEscapedName ? parseWithAliases(text) : value;
}

/** Visits the member names of valid JSON. The offsets include the quotes. */
export function forEachName(text: string, visit: (start: number, end: number) => void): void {
  let start = 0;
  let end = 0;
  for (let at = 0; at < text.length; at += 1) {
    if (text[at] === ':') visit(start, end);
    else if (text[at] === '"') {
      start = at;
      end = endOfString(text, start);
      at = end - 1;
    }
  }
}

/** Do more objects and arrays lie within each other than this? The text need not be valid. */
export function isDeeperThan(depthMax: number, text: string): boolean {
  let depth = 0;
  for (let at = 0; at < text.length && depth <= depthMax; at += 1) {
    const letter = text[at];
    if (letter === '"') at = (endOfString(text, at) || text.length) - 1;
    else if (letter === '[' || letter === '{') depth += 1;
    else if (letter === ']' || letter === '}') depth -= 1;
  }
  return depth > depthMax;
}

/** Has the text more brackets and commas than this? Each stands for a value. The text need not be valid. */
export function hasMoreValuesThan(valuesMax: number, text: string): boolean {
  if (text.length <= valuesMax) return false;
  let values = 0;
  for (let at = 0; at < text.length && values <= valuesMax; at += 1) {
    const letter = text[at];
    if (letter === '"') at = (endOfString(text, at) || text.length) - 1;
    else if (letter === '[' || letter === '{' || letter === ',') values += 1;
  }
  return values > valuesMax;
}

/** Cuts a text behind each outermost object, with or without a line break between them. The text need not be valid. */
export function objectsIn(text: string): readonly string[] {
  const objects: string[] = [];
  let depth = 0;
  let start = 0;
  for (let at = 0; at < text.length; at += 1) {
    const letter = text[at];
    if (letter === '"') at = (endOfString(text, at) || text.length) - 1;
    else if (letter === '{') depth += 1;
    else if (letter === '}' && --depth === 0) {
      objects.push(text.slice(start, at + 1));
      start = at + 1;
    }
  }
  return [...objects, text.slice(start)].map((each) => each.trim()).filter((each) => each !== '');
}

/** The offset behind the closing quote of a string; 0 if it has none. */
export function endOfString(text: string, start: number): number {
  let at = start;
  do at = text.indexOf('"', at + 1);
  while (isEscaped(text, at));
  return at + 1;
}

function isEscaped(text: string, at: number): boolean {
  let backslashes = 0;
  while (text[at - backslashes - 1] === '\\') backslashes += 1;
  return backslashes % 2 === 1;
}

/** Parses each name as a string of its own, and the rest with aliases in place of the names. */
function parseWithAliases(text: string): unknown {
  const names = new Map<string, string>();
  let aliased = '';
  let copied = 0;
  forEachName(text, (start, end) => {
    const alias = `n${names.size}`;
    names.set(alias, JSON.parse(text.slice(start, end)));
    aliased += `${text.slice(copied, start)}"${alias}"`;
    copied = end;
  });
  return JSON.parse(aliased + text.slice(copied), (_alias, value: unknown) => {
    if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
    return Object.fromEntries(Object.entries(value).map(([alias, it]) => [names.get(alias), it]));
  });
}
