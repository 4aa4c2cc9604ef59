import { noBytes } from '../base/bytes.js';
import { uint32Max } from '../base/limits.js';
import type { ChangeQuotaRequest, ListQuotasRequest } from '../gen/keychaindb/v1/kv.js';
import { bytesOf, wholeOf } from '../model/operations/transaction.js';
import type {
  FolderOptions,
  KeychainClient,
  OperationOptions,
  QuotaClient,
} from './keychain-client.js';
import type { Operations } from './operations.js';
import { checkOptions } from './options.js';
import { nodeOf } from './read-requests.js';

/* The methods for usage and quotas; keychain-client.ts says what they do. */

const limitNames = ['maxKeys', 'maxBytes', 'each'];
/** A limit under another name would be missing without a word. */
const anyName = /./;

export function usageMethod(operations: Operations): KeychainClient['usage'] {
  return async (prefix = noBytes, options = {}) => {
    const request = { prefix: bytesOf(prefix, 'prefix'), ...readOf(options) };
    return operations.run('usage', request, options);
  };
}

export function quotaMethods(operations: Operations): QuotaClient {
  const change = async (
    change: ChangeQuotaRequest['change'],
    options: OperationOptions | undefined,
  ): Promise<void> => {
    const request = { change, request: undefined };
    await operations.run('changeQuota', request, options);
  };
  return {
    async set(prefix, limits, options) {
      checkOptions(limits, limitNames, 'a quota', anyName);
      const value = {
        prefix: bytesOf(prefix, 'prefix'),
        each: limits.each ?? false,
        maxKeys: limitOf(limits.maxKeys, 'maxKeys'),
        maxBytes: limitOf(limits.maxBytes, 'maxBytes'),
      };
      return change({ $case: 'set', value }, options);
    },
    remove: async (prefix, options) =>
      change({ $case: 'remove', value: bytesOf(prefix, 'prefix') }, options),
    list: async (options = {}) => operations.run('listQuotas', readOf(options), options),
  };
}

function limitOf(limit: number | undefined, field: string): number | undefined {
  return limit === undefined ? undefined : wholeOf(limit, field);
}

function readOf({ limit = 0, node = '', local = false }: FolderOptions): ListQuotasRequest {
  return { limit: wholeOf(limit, 'limit', uint32Max), node: nodeOf(node), local };
}
