/** Says how a request uses a field. */
export const fieldKind = {
  plain: 0,
  method: 1,
  scheme: 2,
  path: 3,
  authority: 4,
  /** Only `trailers` is allowed as its value. */
  te: 5,
  contentLength: 6,
  /** No request may have it: pseudo-headers of answers, fields of HTTP/1.1 connections, names with capital letters. */
  forbidden: 7,
} as const;

export type FieldKind = (typeof fieldKind)[keyof typeof fieldKind];

/** One header. The table keeps the object, so that a repeated header is checked only once. */
export interface HeaderField {
  readonly name: string;
  readonly value: string;
  readonly kind: FieldKind;
}

const kinds: ReadonlyMap<string, FieldKind> = new Map([
  [':method', fieldKind.method],
  [':scheme', fieldKind.scheme],
  [':path', fieldKind.path],
  [':authority', fieldKind.authority],
  ['te', fieldKind.te],
  ['content-length', fieldKind.contentLength],
  ['connection', fieldKind.forbidden],
  ['keep-alive', fieldKind.forbidden],
  ['proxy-connection', fieldKind.forbidden],
  ['transfer-encoding', fieldKind.forbidden],
  ['upgrade', fieldKind.forbidden],
]);

/** Letters of a header name (RFC 9110, section 5.6.2), in lower case as HTTP/2 wants them. */
const nameLetters = /^[!#$%&'*+\-.^_`|~0-9a-z]+$/;
/** Letters that would end a header in HTTP/1.1. */
const forbiddenLetters = /[\0\r\n]/;

export function kindOf(name: string): FieldKind {
  return kinds.get(name) ?? (nameLetters.test(name) ? fieldKind.plain : fieldKind.forbidden);
}

/** @param kind of the name */
export function headerField(name: string, value: string, kind = kindOf(name)): HeaderField {
  return { name, value, kind: forbiddenLetters.test(value) ? fieldKind.forbidden : kind };
}
