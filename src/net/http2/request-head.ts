import { fieldKind, type HeaderField } from '../hpack/header-field.js';

/** The headers of a request. */
export interface RequestHead {
  readonly method: string;
  readonly path: string;
  readonly scheme: string;
  readonly authority: string;
  /** Bytes of the body, if the client has named them. */
  readonly contentLength: number | undefined;
  /** Those without a colon. */
  readonly fields: readonly HeaderField[];
}

/** The value of a header; of the first one if it was sent twice. */
export function headerOf({ fields }: RequestHead, name: string): string | undefined {
  for (const field of fields) if (field.name === name) return field.value;
  return undefined;
}

/** Undefined if a rule of HTTP/2 is broken (RFC 9113, section 8.3). */
export function requestHeadOf(all: readonly HeaderField[]): RequestHead | undefined {
  let method: string | undefined;
  let path: string | undefined;
  let scheme: string | undefined;
  let authority: string | undefined;
  let contentLength: number | undefined;
  const fields: HeaderField[] = [];
  for (const field of all) {
    const { kind, value } = field;
    if (kind === fieldKind.plain) fields.push(field);
    else if (kind === fieldKind.te) {
      if (value !== 'trailers') return undefined;
      fields.push(field);
    } else if (kind === fieldKind.contentLength) {
      if (!/^\d{1,15}$/.test(value)) return undefined;
      contentLength = Number(value);
      fields.push(field);
    } else if (fields.length > 0) {
      // Headers with a colon come first.
      return undefined;
    } else if (kind === fieldKind.method && method === undefined) method = value;
    else if (kind === fieldKind.path && path === undefined) path = value;
    else if (kind === fieldKind.scheme && scheme === undefined) scheme = value;
    else if (kind === fieldKind.authority && authority === undefined) authority = value;
    else return undefined;
  }
  if (method === undefined || scheme === undefined || path === undefined || path === '') {
    return undefined;
  }
  return { method, path, scheme, authority: authority ?? '', contentLength, fields };
}

/** Headers after a body have no colon. */
export function areTrailers(all: readonly HeaderField[]): boolean {
  return all.every(({ kind }) => kind === fieldKind.plain || kind === fieldKind.contentLength);
}
