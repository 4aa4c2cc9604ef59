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

function kindOf(name: string): FieldKind {
  return kinds.get(name) ?? (nameLetters.test(name) ? fieldKind.plain : fieldKind.forbidden);
}

/** @param kind of the name */
export function headerField(name: string, value: string, kind = kindOf(name)): HeaderField {
  return { name, value, kind: forbiddenLetters.test(value) ? fieldKind.forbidden : kind };
}

/** RFC 7541, appendix A. */
const entries: readonly (readonly [name: string, ...values: string[]])[] = [
  [':authority', ''],
  [':method', 'GET', 'POST'],
  [':path', '/', '/index.html'],
  [':scheme', 'http', 'https'],
  [':status', '200', '204', '206', '304', '400', '404', '500'],
  ['accept-charset', ''],
  ['accept-encoding', 'gzip, deflate'],
  ['accept-language', ''],
  ['accept-ranges', ''],
  ['accept', ''],
  ['access-control-allow-origin', ''],
  ['age', ''],
  ['allow', ''],
  ['authorization', ''],
  ['cache-control', ''],
  ['content-disposition', ''],
  ['content-encoding', ''],
  ['content-language', ''],
  ['content-length', ''],
  ['content-location', ''],
  ['content-range', ''],
  ['content-type', ''],
  ['cookie', ''],
  ['date', ''],
  ['etag', ''],
  ['expect', ''],
  ['expires', ''],
  ['from', ''],
  ['host', ''],
  ['if-match', ''],
  ['if-modified-since', ''],
  ['if-none-match', ''],
  ['if-range', ''],
  ['if-unmodified-since', ''],
  ['last-modified', ''],
  ['link', ''],
  ['location', ''],
  ['max-forwards', ''],
  ['proxy-authenticate', ''],
  ['proxy-authorization', ''],
  ['range', ''],
  ['referer', ''],
  ['refresh', ''],
  ['retry-after', ''],
  ['server', ''],
  ['set-cookie', ''],
  ['strict-transport-security', ''],
  ['transfer-encoding', ''],
  ['user-agent', ''],
  ['vary', ''],
  ['via', ''],
  ['www-authenticate', ''],
];

/** The first field has index 1. */
export const staticFields: readonly HeaderField[] = entries.flatMap(([name, ...values]) =>
  values.map((value) => headerField(name, value)),
);

/** Bytes for which a field counts besides its name and value (RFC 7541, section 4.1). */
const otherBytes = 32;

export function bytesOf({ name, value }: HeaderField): number {
  return name.length + value.length + otherBytes;
}

/** The fields that the other end may name by number: those that every connection has, and the newest ones of this connection. */
export class HeaderTable {
  /** Newest first; at most 128 fit. */
  readonly #fields: HeaderField[] = [];
  #bytes = 0;
  #bytesMax: number;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** @param index from 1 on; the newest field follows the static ones */
  field(index: number): HeaderField | undefined {
    if (index <= staticFields.length) return staticFields[index - 1];
    return this.#fields[index - staticFields.length - 1];
  }

  add(field: HeaderField): void {
    this.#fields.unshift(field);
    this.#bytes += bytesOf(field);
    this.resize(this.#bytesMax);
  }

  /** Drops the oldest fields until the others have at most so many bytes. */
  resize(bytesMax: number): void {
    this.#bytesMax = bytesMax;
    while (this.#bytes > bytesMax) this.#bytes -= bytesOf(this.#fields.pop() as HeaderField);
  }
}
