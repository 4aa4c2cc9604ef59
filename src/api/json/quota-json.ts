import { toBase64 } from '../../base/bytes.js';
import type { Quota } from '../../gen/keychaindb/v1/auth.js';
import type {
  ListQuotasResponse,
  PrefixUsage,
  QuotaStatus,
  Served,
  UsageResponse,
} from '../../gen/keychaindb/v1/kv.js';
import { quotaStateOf } from '../../model/operations/quota.js';
import { servedJson } from './json.js';

export function usageJson(response: UsageResponse): string {
  const { total, folders, folderCount, directKeys, directBytes } = response;
  const withQuota = (usage: PrefixUsage): object => ({
    ...usageFields(usage, usage.quota),
    quota: usage.quota === undefined ? null : quotaFields(usage.quota),
  });
  return answerJson(response, {
    ...(total && withQuota(total)),
    folders: folders.map(withQuota),
    folderCount: String(folderCount),
    direct: { keys: String(directKeys), bytes: String(directBytes) },
  });
}

export function quotasJson(response: ListQuotasResponse): string {
  return answerJson(response, { quotas: response.quotas.map(statusFields) });
}

export function quotaStatusJson(status: QuotaStatus): string {
  return JSON.stringify(statusFields(status));
}

function statusFields({ quota, usage, folderCount }: QuotaStatus): object {
  return {
    ...(quota && quotaFields(quota)),
    usage: usage.map((each) => usageFields(each, quota)),
    folderCount: String(folderCount),
  };
}

function usageFields(usage: PrefixUsage, quota: Quota | undefined): object {
  const { prefix, keys, bytes } = usage;
  const quotaState = quota === undefined ? null : quotaStateOf(usage, quota);
  return { prefix: toBase64(prefix), keys: String(keys), bytes: String(bytes), quotaState };
}

function quotaFields({ prefix, each, maxKeys, maxBytes }: Quota): object {
  return {
    prefix: toBase64(prefix),
    each,
    maxKeys: maxKeys?.toString() ?? null,
    maxBytes: maxBytes?.toString() ?? null,
  };
}

function answerJson(
  { revision, served }: { readonly revision: number; readonly served: Served | undefined },
  fields: object,
): string {
  const text = JSON.stringify({ ...fields, revision: String(revision) });
  return `${text.slice(0, -1)},"served":${servedJson(served)}}`;
}
