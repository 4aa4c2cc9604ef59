import type { IncomingHttpHeaders } from 'node:http';
import { type Compare, Relation } from '../../gen/keychaindb/v1/kv.js';
import { badRequest } from '../json/fields.js';

/** The revision of a value, as HTTP names it. */
export function etagOf(revision: number): string {
  return `"${revision}"`;
}

/** The condition that the headers of a write state: `If-Match: "<revision>"` or `If-None-Match: *`. Throws BAD_REQUEST. */
export function conditionOf(headers: IncomingHttpHeaders, key: Uint8Array): Compare | undefined {
  const { 'if-match': match, 'if-none-match': noneMatch } = headers;
  if (match === undefined && noneMatch === undefined) return undefined;
  if (match !== undefined && noneMatch !== undefined) {
    throw badRequest('if-match', 'it stands beside if-none-match: send one of them');
  }
  const revision = revisionIn(
    match ?? noneMatch ?? '',
    match === undefined ? 'if-none-match' : 'if-match',
  );
  const isExisting = match === undefined ? Relation.EQUAL : Relation.GREATER;
  const isThis = match === undefined ? Relation.NOT_EQUAL : Relation.EQUAL;
  const relation = revision === 0 ? isExisting : isThis;
  return { key, keys: undefined, relation, target: { $case: 'revision', value: revision } };
}

/** 0: `*`, any value. */
function revisionIn(header: string, name: string): number {
  if (header.trim() === '*') return 0;
  const revision = Number(/^"([1-9]\d{0,15})"$/.exec(header.trim())?.[1]);
  if (Number.isSafeInteger(revision)) return revision;
  throw badRequest(name, 'it is neither * nor one ETag, which is a revision in quotes');
}
