import { fromHex, noBytes } from '../base/bytes.js';
import { badRequest, KeychainError } from '../base/errors.js';
import { checkedSize } from '../base/message-check.js';
import type { Encoder } from '../base/message-writer.js';
import type { AuthChange, Permission } from '../gen/keychaindb/v1/auth.js';
import {
  AddMemberRequest,
  ChooseCopyRequest,
  DrainMemberRequest,
  RecoverChainRequest,
  RemoveMemberRequest,
  ReorderChainRequest,
  SetChainLengthRequest,
  SetChainZonesRequest,
  SetMinCopiesRequest,
  CoordinatorService as service,
} from '../gen/keychaindb/v1/coordinator.js';
import type { HistoryResponse } from '../gen/keychaindb/v1/kv.js';
import { SetLogLevelRequest, TelemetryService } from '../gen/keychaindb/v1/telemetry.js';
import { accesses, keyAlone, type Range } from '../model/auth/need.js';
import { incremented, integerOf } from '../model/operations/branch.js';
import { checkedRangeOf } from '../model/operations/key-range.js';
import { leaseIdOf } from '../model/operations/lease.js';
import { amountOf, bytesOf, listOf, wholeOf } from '../model/operations/transaction.js';
import { checkBounds, objectOf, rangeFields } from '../model/operations/written-fields.js';
import type { Definition } from '../rpc/method.js';
import type { ClusterVerbs } from '../rpc/retry/cluster-verbs.js';
import { pauseUnless, unlessAborted } from './cancellation.js';
import { withCallerStack, withStack } from './checked-methods.js';
import type {
  AccessName,
  AuthClient,
  ChangeOptions,
  KeychainClient,
  LeaseClient,
  OperationOptions,
  PermittedKeys,
} from './keychain-client.js';
import { hasLifetime, lifetimeOf, type Modifier } from './modify.js';
import type { Operations } from './operations.js';
import { getRequestOf, historyRequestOf, keyOrRangeOf, rangeRequestOf } from './read-requests.js';
import { putWithTtl, runTxn } from './ttl-writes.js';

/*
 * The methods of a client; keychain-client.ts has their types, and says what they do. Each one turns its arguments into a request.
 * They are async, so that a wrong argument rejects, and does not throw.
 */

type Methods<Name extends keyof KeychainClient> = Pick<KeychainClient, Name>;

export function readMethods(
  operations: Operations,
): Methods<'get' | 'range' | 'entries' | 'history' | 'versions'> {
  return {
    get: async (key, options = {}) => operations.get(getRequestOf(key, options), options),
    range: async (options = {}) => operations.run('range', rangeRequestOf(options), options),
    async *entries(options = {}) {
      let { page = noBytes } = options;
      do {
        const answer = await withCallerStack(() => this.range({ ...options, page }));
        yield* answer.entries;
        page = answer.page;
      } while (page.byteLength > 0);
    },
    history: async (key, options = {}) =>
      operations.run('history', historyRequestOf(key, options), options),
    async *versions(key, options = {}) {
      let { before = 0 } = options;
      let page: HistoryResponse;
      do {
        page = await withCallerStack(() => this.history(key, { ...options, before }));
        yield* page.versions;
        before = page.versions.at(-1)?.revision ?? 0;
      } while (page.more);
    },
  };
}

type TxnMethod = 'txn' | 'compareAndSet' | 'compareAndDelete' | 'increment' | 'append';

export function writeMethods(
  operations: Operations,
  modifier: Modifier,
): Methods<'put' | 'delete' | 'compact' | 'raiseRevision' | TxnMethod> {
  const txn: KeychainClient['txn'] = (transaction, options) =>
    runTxn(operations, transaction, options);
  return {
    async put(key, value, options = {}) {
      const entry = {
        key: bytesOf(key, 'key'),
        value: bytesOf(value, 'value'),
        lease: leaseIdOf(options.lease),
        request: undefined,
      };
      if (options.ttlSeconds !== undefined)
        return putWithTtl(operations, entry, options.ttlSeconds, options);
      return operations.run('put', entry, options);
    },
    async delete(key, options) {
      return operations.run('delete', { key: bytesOf(key, 'key'), request: undefined }, options);
    },
    async compact(revision, options) {
      const value = { revision: wholeOf(revision, 'revision'), request: undefined };
      return operations.run('compact', value, options);
    },
    async raiseRevision(revision, options) {
      const value = { revision: wholeOf(revision, 'revision'), leap: true, request: undefined };
      for (;;) {
        const { revision: newest } = await operations.run('compact', value, options);
        if (newest >= revision) return newest;
      }
    },
    txn,
    async compareAndSet(key, revision, value, options = {}) {
      const compare = [{ key, revision }];
      const success = [{ put: key, value, ...lifetimeOf(options) }];
      const response = await txn({ compare, success }, options);
      return response.succeeded ? response : undefined;
    },
    async compareAndDelete(key, revision, options) {
      const compare = [{ key, revision }];
      const response = await txn({ compare, success: [{ delete: key }] }, options);
      return response.succeeded ? response : undefined;
    },
    async increment(key, by = 1, options = {}) {
      if (!hasLifetime(options)) {
        const { results } = await txn({ success: [{ increment: key, by }] }, options);
        return BigInt(Buffer.from(results[0]?.object?.value ?? []).toString());
      }
      const amount = amountOf(by);
      if (integerOf(amount) === undefined) throw badRequest('by', 'by is no integer of 64 bits');
      const add = (present: Uint8Array | undefined): Uint8Array => {
        const sum = incremented(present, amount);
        if (sum instanceof KeychainError) throw sum;
        return sum;
      };
      return BigInt(Buffer.from((await modifier.replace(key, add, options)).value).toString());
    },
    async append(key, value, options = {}) {
      if (!hasLifetime(options)) return txn({ success: [{ append: key, value }] }, options);
      const end = bytesOf(value, 'value');
      const add = (present: Uint8Array = noBytes): Uint8Array => Buffer.concat([present, end]);
      return (await modifier.replace(key, add, options)).response;
    },
  };
}

/** Keepalives in the time that a lease lasts. */
const keepAlivesInTtl = 3;
/** Milliseconds: the longest time between two keepalives, and the time before another try. */
const keepAliveMsMax = 3_600_000;
const retryMs = 100;

export function leaseMethods(operations: Operations): Omit<LeaseClient, 'hold'> {
  const { clock, closed } = operations;
  const keepAlive: LeaseClient['keepAlive'] = async (id, options) =>
    operations.run('keepLeaseAlive', { id: leaseIdOf(id, 'id') }, options);
  return {
    async grant(ttlSeconds, options = {}) {
      const id = leaseIdOf(options.id, 'id');
      const value = { ttlSeconds: wholeOf(ttlSeconds, 'ttlSeconds'), id, request: undefined };
      return operations.run('grantLease', value, options);
    },
    async revoke(id, options) {
      const value = { id: leaseIdOf(id, 'id'), request: undefined };
      return operations.run('revokeLease', value, options);
    },
    keepAlive,
    async *keepAlives(id, options) {
      let lastsUntil = Number.NEGATIVE_INFINITY;
      for (;;) {
        const sentAt = clock.monotonic();
        try {
          const answer = await keepAlive(id, options);
          const ttlMs = answer.ttlSeconds * 1_000;
          lastsUntil = sentAt + ttlMs;
          yield answer;
          await pauseUnless(
            clock,
            Math.min(ttlMs / keepAlivesInTtl, keepAliveMsMax),
            closed,
            options?.signal,
          );
        } catch (error) {
          if (options?.signal?.aborted) return;
          const hasEnded = closed.aborted || KeychainError.from(error).reason === 'LEASE_NOT_FOUND';
          if (hasEnded || clock.monotonic() >= lastsUntil) throw withStack(error);
          await pauseUnless(clock, retryMs, closed, options?.signal);
        }
      }
    },
    async get(id, options = {}) {
      const value = { id: leaseIdOf(id, 'id'), withKeys: Boolean(options.withKeys) };
      return operations.run('getLease', value, options);
    },
    list: async (options) => operations.run('listLeases', {}, options),
  };
}

export function standbyMethods(operations: Operations): KeychainClient['standby'] {
  const request = undefined;
  return {
    status: (options) => operations.run('getAuth', { local: false, summary: true }, options),
    replay: (revision, options) => operations.run('replay', { ...revision, request }, options),
    change: (change, options) => operations.run('changeStandby', { change, request }, options),
  };
}

export function authMethods(operations: Operations): AuthClient {
  const all = { local: false, summary: false };
  const change = async (
    change: AuthChange['change'],
    options?: OperationOptions,
  ): Promise<void> => {
    await operations.run('changeAuth', { change: { change }, request: undefined }, options);
  };
  return {
    status: async (options) => operations.run('getAuth', all, options),
    save: async (options) =>
      operations.run(
        'getAuth',
        { ...all, local: options?.local ?? false, node: options?.node, save: true },
        options,
      ),
    enable: (options) => change({ $case: 'enable', value: { tokenKey: noBytes } }, options),
    disable: (options) => change({ $case: 'disable', value: {} }, options),
    rotate: (options) => change({ $case: 'rotate', value: { tokenKey: noBytes } }, options),
    addUser(name, text, options) {
      const password = text === undefined ? undefined : { text, hash: undefined };
      return change({ $case: 'addUser', value: { name, password } }, options);
    },
    removeUser: (name, options) => change({ $case: 'removeUser', value: { name } }, options),
    setPassword(name, text, options) {
      const password = { text, hash: undefined };
      return change({ $case: 'setPassword', value: { name, password } }, options);
    },
    grantRole: (user, role, options) =>
      change({ $case: 'grantRole', value: { user, role } }, options),
    revokeRole: (user, role, options) =>
      change({ $case: 'revokeRole', value: { user, role } }, options),
    addRole: (name, options) => change({ $case: 'addRole', value: { name } }, options),
    removeRole: (name, options) => change({ $case: 'removeRole', value: { name } }, options),
    async grantPermission(role, access, keys, options) {
      const permission = permissionOf(access, keys);
      return change({ $case: 'grantPermission', value: { role, permission } }, options);
    },
    async revokePermission(role, keys, options) {
      return change({ $case: 'revokePermission', value: { role, ...rangeOf(keys) } }, options);
    },
  };
}

/** Throws BAD_REQUEST. */
export function permissionOf(access: AccessName, keys: PermittedKeys): Permission {
  const name = access === 'readwrite' ? 'both' : access;
  if (typeof name === 'string' && Object.hasOwn(accesses, name))
    return { access: accesses[name], ...rangeOf(keys) };
  throw badRequest('access', 'the access is none of read, write, both and readwrite');
}

/** Throws BAD_REQUEST. */
function rangeOf(keys: PermittedKeys): Range {
  // A permission from `status` can be passed as it is: there an undefined `to` is the open end.
  const isListed =
    typeof objectOf(keys, 'keys')['access'] === 'number' && keys.from instanceof Uint8Array;
  if (!isListed) checkBounds(keys, ['key', ...rangeFields, 'access', 'role'], 'the permission');
  const { key: name, keys: range } = keyOrRangeOf(keys);
  if (range !== undefined) return checkedRangeOf(range);
  if (name.byteLength > 0) return keyAlone(name);
  throw new KeychainError('KEY_EMPTY', 'the key is empty: a key has at least one byte');
}

/** A string would be read letter by letter. */
function idsOf(ids: readonly string[], field: string): readonly string[] {
  return listOf(ids instanceof Set ? [...ids] : ids, field);
}

type MemberMethod = 'members' | 'addMember' | 'removeMember' | 'drainMember';
type ChainMethod =
  | 'chainStatus'
  | 'reorderChain'
  | 'recoverChain'
  | 'chooseCopy'
  | 'setChainLength'
  | 'setChainZones'
  | 'setMinCopies';

export function chainMethods(
  operations: Operations,
  cluster: ClusterVerbs,
): Methods<'status' | MemberMethod | ChainMethod> {
  const call = <Request, Response>(
    method: Definition<Request, Response>,
    request: Request,
    options: OperationOptions = {},
    isWrite = false,
  ): Promise<Response> =>
    unlessAborted(
      options.signal,
      () => cluster.call(method, request, operations.timeoutOf(options), options.signal),
      isWrite,
    );
  const change = async <Request extends object>(
    method: Definition<Request, object>,
    type: Encoder<Request>,
    fields: Omit<Request, 'expectedEpoch'>,
    options: ChangeOptions = {},
  ): Promise<void> => {
    const request = { ...fields, expectedEpoch: options.expectedEpoch ?? 0 } as Request;
    checkedSize(type, request);
    await operations.asUser(() => call(method, request, options, true), options);
  };
  return {
    status: async (options) => call(service.clusterStatus, { local: false }, options),
    chainStatus: async (options) => call(service.chainStatus, {}, options),
    members: async (options) =>
      unlessAborted(options?.signal, () =>
        cluster.members(operations.timeoutOf(options), options?.stale, options?.signal),
      ),
    addMember: (id, address, options) =>
      change(
        service.addMember,
        AddMemberRequest,
        { id, address, spare: options?.spare ?? false },
        options,
      ),
    removeMember: (id, options) =>
      change(service.removeMember, RemoveMemberRequest, { id }, options),
    drainMember: (id, options) => change(service.drainMember, DrainMemberRequest, { id }, options),
    reorderChain: (ids, options) =>
      change(service.reorderChain, ReorderChainRequest, { ids: idsOf(ids, 'ids') }, options),
    recoverChain: (id, lostIds, options) =>
      change(
        service.recoverChain,
        RecoverChainRequest,
        { id, lostIds: idsOf(lostIds, 'lostIds') },
        options,
      ),
    chooseCopy: (id, options) => change(service.chooseCopy, ChooseCopyRequest, { id }, options),
    setChainZones: (zones, options) =>
      change(
        service.setChainZones,
        SetChainZonesRequest,
        { zones: idsOf(zones, 'zones') },
        options,
      ),
    setMinCopies: (count, options) =>
      change(service.setMinCopies, SetMinCopiesRequest, { count }, options),
    setChainLength: (length, options) =>
      change(service.setChainLength, SetChainLengthRequest, { length }, options),
  };
}

export function telemetryMethods(
  operations: Operations,
): Methods<'trace' | 'load' | 'setLogLevel'> {
  return {
    async trace(trace, options) {
      const isId = typeof trace === 'string';
      const traceId = isId ? fromHex(trace.trim()) : noBytes;
      if (traceId === undefined)
        throw badRequest('trace', 'a trace has 32 hexadecimal digits, and a revision is a number');
      const entry = isId ? undefined : { generation: 0, index: wholeOf(trace, 'trace') };
      return operations.call(
        TelemetryService.getTrace,
        { traceId, entry, request: undefined, keep: false },
        options,
      );
    },
    load: (options) => operations.call(TelemetryService.getLoad, {}, options),
    async setLogLevel(level, process = '', options = {}) {
      checkedSize(SetLogLevelRequest, { level, process });
      return operations.call(TelemetryService.setLogLevel, { level, process }, options);
    },
  };
}
