import { TLSSocket } from 'node:tls';
import * as Type from 'typebox';
import { endpointOf } from '../../base/address.js';
import { fromHex, noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { uint32Max } from '../../base/limits.js';
import { CoordinatorService as verbs } from '../../gen/keychaindb/v1/coordinator.js';
import { type GetTraceResponse, TelemetryService } from '../../gen/keychaindb/v1/telemetry.js';
import { readJsonBody } from '../../net/http/body.js';
import { type HttpReply, json } from '../../net/http/route.js';
import { parseTraceId } from '../../rpc/streams/trace-context.js';
import { reportedMax } from '../../telemetry/load.js';
import { topReport } from '../../telemetry/top.js';
import { topOrders } from '../../telemetry/top-report.js';
import { badRequest, percentDecoded, textOf, wholeOf } from '../json/fields.js';
import { membersJson, statusJson } from '../json/json.js';
import * as schema from '../json/schemas.js';
import { timelineReport } from '../status/archive.js';
import { askStatus } from '../status/asking.js';
import { statusFor } from '../status/private-names.js';
import { statusReport } from '../status/report.js';
import { type ApiRoute, route } from './route.js';

const { answer, anyObject, closed, flag, listOf, long, optional, orNull, partial, text } = schema;
const expected = { expectedEpoch: optional(orNull(schema.number)) };
const nothing = answer({});
const done = json('{}');
const members = listOf(schema.Member);

/** The routes of operators: the chain, its members, the coordinators, and traces (docs/monitoring.md). */
export const clusterRoutes: readonly ApiRoute[] = [
  route('GET', '/v1/chain/members', {
    says: 'Show the chain, head to tail',
    query: partial({ stale: flag }),
    answer: answer({
      configuration: answer({
        version: long,
        length: schema.whole,
        members,
        others: members,
        witness: optional(answer({ id: text, address: text })),
      }),
    }),
    async run({ cluster, timeoutMs, query }) {
      return json(membersJson(await cluster.members(timeoutMs, query.stale)));
    },
  }),
  route('POST', '/v1/chain/members', {
    says: 'Add a node',
    call: verbs.addMember,
    body: closed({ id: text, address: text, spare: optional(orNull(flag)), ...expected }),
    answer: nothing,
    async run(request) {
      const body = await request.body();
      const { address } = endpointOf(body.address);
      const member = { id: body.id, address, spare: body.spare === true, ...epochIn(body) };
      await request.cluster.addMember(member, request.timeoutMs);
      return done;
    },
  }),
  route('DELETE', '/v1/chain/members/{id}', {
    says: 'Remove a node',
    call: verbs.removeMember,
    query: partial({ expectedEpoch: long }),
    answer: nothing,
    async run({ cluster, timeoutMs, parameter, query }) {
      await cluster.removeMember({ id: idIn(parameter), ...epochIn(query) }, timeoutMs);
      return done;
    },
  }),
  route('GET', '/v1/status', {
    says: 'Show all that `keychaindb status` shows (docs/cli.md)',
    answer: anyObject,
    async run({ cluster, timeoutMs, call, context }) {
      const answers = await askStatus(cluster, timeoutMs, async () =>
        context.storedStatus?.(timeoutMs),
      );
      const chain = await statusFor(call.token, answers.chain, context.proxy);
      // A command that is copied from the console must reach this cluster, not one on the reader's machine.
      const scheme = call.message.socket instanceof TLSSocket ? 'https' : 'http';
      const connection = call.authority === '' ? [] : [`--endpoints=${scheme}://${call.authority}`];
      return json(JSON.stringify(statusReport(chain, answers.cluster, connection)));
    },
  }),
  route('GET', '/v1/recent', {
    says: "Show the last hour's views, elections, pauses of writes, and rates",
    answer: anyObject,
    run: async ({ context }) => json(JSON.stringify(await context.recent())),
  }),
  route('GET', '/v1/archive', {
    says: 'List the timelines of the archive, with their snapshots and gaps',
    answer: answer({ timelines: listOf(anyObject) }),
    async run({ context, timeoutMs }) {
      const { timelines } = await context.archive.timelines(timeoutMs);
      return json(JSON.stringify({ timelines: timelines.map(timelineReport) }));
    },
  }),
  route('GET', '/v1/servers', {
    says: 'List client URLs',
    answer: answer({ servers: listOf(answer({ id: text, clientUrls: listOf(text) })) }),
    run: async ({ context }) => json(JSON.stringify({ servers: await context.servers() })),
  }),
  route('POST', '/v1/chain/members/{id}/drain', {
    says: 'Take a node out until it is restarted, or added again',
    call: verbs.drainMember,
    body: closed(expected),
    answer: nothing,
    async run(request) {
      const id = idIn(request.parameter);
      const bytes = await readJsonBody(request.call, request.context.limits);
      const body = bytes.byteLength === 0 ? {} : request.bodyIn(bytes);
      await request.cluster.drainMember({ id, ...epochIn(body) }, request.timeoutMs);
      return done;
    },
  }),
  route('PUT', '/v1/chain/order', {
    says: 'Give the serving nodes another order',
    call: verbs.reorderChain,
    body: closed({ ids: listOf(text), ...expected }),
    answer: nothing,
    async run(request) {
      const body = await request.body();
      await request.cluster.reorderChain({ ...body, ...epochIn(body) }, request.timeoutMs);
      return done;
    },
  }),
  route('POST', '/v1/chain/recover', {
    says: 'Lossy: go on with the data of one waiting node',
    call: verbs.recoverChain,
    body: closed({ id: text, lostIds: listOf(text), ...expected }),
    answer: nothing,
    async run(request) {
      const body = await request.body();
      await request.cluster.recoverChain({ ...body, ...epochIn(body) }, request.timeoutMs);
      return done;
    },
  }),
  route('POST', '/v1/chain/choose', {
    says: 'End a tie: resync the nodes that differ from this one',
    call: verbs.chooseCopy,
    body: closed({ id: text, ...expected }),
    answer: nothing,
    async run(request) {
      const body = await request.body();
      await request.cluster.chooseCopy({ ...body, ...epochIn(body) }, request.timeoutMs);
      return done;
    },
  }),
  route('PUT', '/v1/chain/length', {
    says: 'Keep so many nodes in the chain, with spares',
    call: verbs.setChainLength,
    body: closed({ length: schema.number, ...expected }),
    answer: nothing,
    async run(request) {
      const body = await request.body();
      const length = wholeOf(body.length, 'length');
      if (length > uint32Max) throw badRequest('length', `at most ${uint32Max}`);
      await request.cluster.setChainLength({ length, ...epochIn(body) }, request.timeoutMs);
      return done;
    },
  }),
  route('PUT', '/v1/chain/zones', {
    says: 'Admit only spares of these zones, and sort the chain in their order; none: any zone',
    call: verbs.setChainZones,
    body: closed({ zones: listOf(text), ...expected }),
    answer: nothing,
    async run(request) {
      const body = await request.body();
      await request.cluster.setChainZones({ ...body, ...epochIn(body) }, request.timeoutMs);
      return done;
    },
  }),
  route('PUT', '/v1/chain/min-copies', {
    says: 'Acknowledge no write before so many members have it; 0: the default',
    call: verbs.setMinCopies,
    body: closed({ count: schema.number, ...expected }),
    answer: nothing,
    async run(request) {
      const body = await request.body();
      const count = wholeOf(body.count, 'count');
      if (count > uint32Max) throw badRequest('count', `at most ${uint32Max}`);
      await request.cluster.setMinCopies({ count, ...epochIn(body) }, request.timeoutMs);
      return done;
    },
  }),
  route('GET', '/v1/cluster/status', {
    says: 'Show the coordinators',
    answer: answer({
      members: schema.textMap,
      leader: text,
      term: long,
      coordinators: listOf(anyObject),
    }),
    run: async ({ cluster, timeoutMs }) => json(statusJson(await cluster.status(timeoutMs))),
  }),
  route('POST', '/v1/cluster/members', {
    says: 'Add a coordinator',
    call: verbs.joinCluster,
    body: closed({ id: text, address: text }),
    answer: nothing,
    async run(request) {
      const { id, address } = await request.body();
      await request.cluster.joinCluster(id, endpointOf(address).address, request.timeoutMs);
      return done;
    },
  }),
  route('DELETE', '/v1/cluster/members/{id}', {
    says: 'Remove a coordinator',
    call: verbs.removeFromCluster,
    answer: nothing,
    async run({ cluster, timeoutMs, parameter }) {
      await cluster.removeFromCluster(idIn(parameter), timeoutMs);
      return done;
    },
  }),
  route('POST', '/v1/cluster/leader', {
    says: 'Hand the leadership over',
    call: verbs.transferLeadership,
    body: partial({ id: text }),
    answer: answer({ leader: text }),
    async run(request) {
      // Without an id it goes to the coordinator with the longest log.
      const { id = '' } = await request.body();
      const leader = await request.cluster.transferLeadership(id, request.timeoutMs);
      return json(JSON.stringify({ leader }));
    },
  }),
  route('POST', '/v1/upgrade/finish', {
    says: 'Raise the data format after an upgrade',
    call: verbs.finishUpgrade,
    answer: nothing,
    async run({ cluster, timeoutMs }) {
      await cluster.finishUpgrade({}, timeoutMs);
      return done;
    },
  }),
  route('GET', '/v1/top', {
    says: 'Show the heaviest clients and prefixes of the last minute',
    call: TelemetryService.getLoad,
    query: partial({
      by: schema.oneOf(...topOrders),
      limit: Type.Integer({ minimum: 1, maximum: reportedMax }),
    }),
    answer: anyObject,
    async run({ context, query: { by, limit } }) {
      return json(JSON.stringify(topReport([await context.load()], by, limit)));
    },
  }),
  route('GET', '/v1/traces', {
    says: 'List the requests that failed, or were slow',
    call: TelemetryService.getTrace,
    answer: anyObject,
    run: async ({ context }) => tracesReply({ spans: await context.traces.noted(), silent: [] }),
  }),
  route('GET', '/v1/traces/{id}', {
    says: 'Show a trace, or the trace of the write that made a revision',
    call: TelemetryService.getTrace,
    answer: anyObject,
    async run({ context, parameter: id }) {
      const revision = /^\d{1,16}$/.test(id) ? wholeOf(id, 'id') : undefined;
      const traceId = revision === undefined ? fromHex(parseTraceId(id) ?? 'none') : noBytes;
      if (traceId === undefined) {
        throw badRequest('id', 'a trace has 32 hexadecimal digits, and a revision is a number');
      }
      const entry = revision === undefined ? undefined : { generation: 0, index: revision };
      const found = await context.traces.find({ traceId, entry, request: undefined, keep: false });
      if (found.spans.length > 0) return tracesReply(found);
      throw new KeychainError('TRACE_NOT_FOUND', `no process remembers ${id}`);
    },
  }),
];

function idIn(parameter: string): string {
  return textOf(percentDecoded(parameter, 'id'), 'id');
}

function epochIn(input: { expectedEpoch?: number | string | null }): { expectedEpoch: number } {
  return { expectedEpoch: wholeOf(input.expectedEpoch, 'expectedEpoch') };
}

function tracesReply({ spans, silent }: GetTraceResponse): HttpReply {
  // The kind of a span is a number of protobuf, and follows from its name.
  return json(JSON.stringify({ spans: spans.map(({ kind: _, ...span }) => span), silent }));
}
