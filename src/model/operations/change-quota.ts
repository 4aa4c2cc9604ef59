import { assert } from '../../base/assert.js';
import { equalBytes } from '../../base/bytes.js';
import { badRequest, KeychainError } from '../../base/errors.js';
import { keyText } from '../../base/key-text.js';
import type { Quota } from '../../gen/keychaindb/v1/auth.js';
import { ChangeQuotaRequest } from '../../gen/keychaindb/v1/kv.js';
import { recordOf } from '../auth/change.js';
import { administer } from '../auth/need.js';
import { refusedRecord } from './lease.js';
import type { WriteOperation } from './operation.js';
import { quotasOf } from './quota.js';
import { fingerprintOfMessage } from './records.js';

type Change = NonNullable<ChangeQuotaRequest['change']>;

/** Each change logs all quotas, and they are stored in one record with the users. */
export const quotasMax = 256;
export const quotaPrefixBytesMax = 512;
const slash = 0x2f;

/** Sets or removes the quota of a prefix (Q2). */
export const changeQuota: WriteOperation<'changeQuota'> = {
  verb: 'changeQuota',
  isRead: false,
  needs: () => administer,
  check: ({ change }) => {
    if (change === undefined)
      return badRequest('change', 'the change sets a quota, or removes one');
    return change.$case === 'set' ? quotaFault(change.value) : prefixFault(change.value);
  },
  needsOwnBlock: true,
  hasResults: true,
  decide: (request, _revision, { users }) => {
    const { change } = request;
    assert(users !== undefined && change !== undefined, 'a head knows the quotas');
    const fingerprint = fingerprintOf(request);
    const quotas = quotasAfter(quotasOf(users), change);
    if (quotas === undefined)
      return { record: refusedRecord(fingerprint), results: refusalOf(change) };
    const value = recordOf(users, { quotas: { quotas } }, fingerprint);
    return { record: { $case: 'authChanged', value }, results: [] };
  },
  resultsOf: ({ change }, { refused }) => (refused === true && change ? refusalOf(change) : []),
  fingerprint: fingerprintOf,
  answer: ({ revision }, served, results) =>
    results instanceof KeychainError
      ? results
      : { $case: 'changeQuota', value: { revision, served } },
};

function fingerprintOf({ change }: ChangeQuotaRequest): number {
  return fingerprintOfMessage(ChangeQuotaRequest, { change, request: undefined });
}

export function prefixOfChange({ $case, value }: Change): Uint8Array {
  return $case === 'set' ? value.prefix : value;
}

/** Undefined: there is no room for another quota, or none to remove. */
function quotasAfter(before: readonly Quota[], change: Change): readonly Quota[] | undefined {
  const others = before.filter(({ prefix }) => !equalBytes(prefix, prefixOfChange(change)));
  if (change.$case === 'remove') return others.length < before.length ? others : undefined;
  if (others.length >= quotasMax) return undefined;
  return [...others, change.value].sort((a, b) => Buffer.compare(a.prefix, b.prefix));
}

function refusalOf(change: Change): KeychainError {
  if (change.$case === 'remove') {
    const message = `there is no quota with exactly the prefix "${keyText(change.value)}": \`keychaindb quota ls\` shows all`;
    return new KeychainError('QUOTA_NOT_FOUND', message);
  }
  const message = `there are ${quotasMax} quotas, which is the limit: remove one, or give many folders one quota with --each; nothing was applied`;
  return new KeychainError('CONDITION_FAILED', message, { limit: String(quotasMax) });
}

function quotaFault({ prefix, each, maxKeys, maxBytes }: Quota): KeychainError | undefined {
  if (maxKeys === undefined && maxBytes === undefined)
    return badRequest('max_keys', 'the quota has no limit: give it one of keys, of bytes, or both');
  if (maxKeys === 0 || maxBytes === 0) {
    const field = maxKeys === 0 ? 'max_keys' : 'max_bytes';
    return badRequest(field, 'a limit is at least 1: leave it out to have none');
  }
  if (prefix.byteLength === 0 && !each) {
    const message = 'the prefix is empty: name one, or limit the whole store with --quota-bytes';
    return badRequest('prefix', message);
  }
  if (each && (prefix.at(-1) ?? slash) !== slash) {
    const message = 'a quota for each folder needs a prefix that ends with a slash: add one';
    return badRequest('prefix', message);
  }
  return prefixFault(prefix);
}

function prefixFault({ byteLength }: Uint8Array): KeychainError | undefined {
  if (byteLength <= quotaPrefixBytesMax) return undefined;
  const message = `the prefix has ${byteLength} bytes and the limit for a quota is ${quotaPrefixBytesMax}: name a shorter one`;
  return badRequest('prefix', message);
}
