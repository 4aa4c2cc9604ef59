import { uint32Max } from '../../base/limits.js';
import type { ChangeQuotaRequest, ListQuotasRequest } from '../../gen/keychaindb/v1/kv.js';
import { type HttpReply, json } from '../../net/http/route.js';
import { badRequest, keyIn, textOrBase64, wholeOf } from '../json/fields.js';
import { putJson } from '../json/json.js';
import { quotasJson, usageJson } from '../json/quota-json.js';
import * as schema from '../json/schemas.js';
import { type ApiRequest, type ApiRoute, route } from './route.js';

const { answer, bytes, flag, listOf, long, number, orNull, partial, served, text, whole } = schema;
const ofRead = { limit: whole, node: text, local: flag };
const size = { keys: long, bytes: long };
const quota = { prefix: bytes, each: flag, maxKeys: orNull(long), maxBytes: orNull(long) };
const usage = { prefix: bytes, ...size, quotaState: orNull(text) };
const withQuota = { ...usage, quota: orNull(answer(quota)) };

/** The usage of prefixes, and their quotas. */
export const quotaRoutes: readonly ApiRoute[] = [
  route('GET', '/v1/usage', {
    says: 'Show the keys and bytes of a prefix, and of its largest folders',
    query: partial({ prefix: text, ...ofRead }),
    answer: answer({
      ...withQuota,
      folders: listOf(answer(withQuota)),
      folderCount: long,
      direct: answer(size),
      revision: long,
      served,
    }),
    async run(request) {
      const prefix = keyIn(request.encodedQuery, 'prefix');
      return json(usageJson(await request.run('usage', { prefix, ...readOf(request.query) })));
    },
  }),
  route('GET', '/v1/quotas', {
    says: 'List the quotas with their usage',
    query: partial(ofRead),
    answer: answer({
      quotas: listOf(answer({ ...quota, usage: listOf(answer(usage)), folderCount: long })),
      revision: long,
      served,
    }),
    run: async (request) =>
      json(quotasJson(await request.run('listQuotas', readOf(request.query)))),
  }),
  route('POST', '/v1/quotas', {
    says: 'Set the quota of a prefix (docs/quotas.md)',
    body: partial({
      prefix: text,
      prefixBase64: bytes,
      each: orNull(flag),
      maxKeys: orNull(number),
      maxBytes: orNull(number),
    }),
    answer: schema.Written,
    async run(request) {
      const body = await request.body();
      const prefix = textOrBase64('prefix', body.prefix, body.prefixBase64);
      if (prefix === undefined) throw badRequest('prefix', 'it is missing');
      const [maxKeys, maxBytes] = (['maxKeys', 'maxBytes'] as const).map((field) => {
        const limit = body[field] ?? undefined;
        return limit === undefined ? undefined : wholeOf(limit, field);
      });
      const value = { prefix, each: body.each === true, maxKeys, maxBytes };
      return changeQuota(request, { $case: 'set', value });
    },
  }),
  route('DELETE', '/v1/quotas', {
    says: 'Remove the quota of a prefix',
    query: partial({ prefix: text }),
    answer: schema.Written,
    async run(request) {
      if (request.query.prefix === undefined) throw badRequest('prefix', 'it is missing');
      return changeQuota(request, {
        $case: 'remove',
        value: keyIn(request.encodedQuery, 'prefix'),
      });
    },
  }),
];

function readOf({
  limit = 0,
  node = '',
  local = false,
}: Partial<ListQuotasRequest>): ListQuotasRequest {
  return { limit: Math.min(limit, uint32Max), node, local };
}

async function changeQuota(
  request: Pick<ApiRequest, 'run' | 'requestId'>,
  change: ChangeQuotaRequest['change'],
): Promise<HttpReply> {
  return json(putJson(await request.run('changeQuota', { change, request: request.requestId })));
}
