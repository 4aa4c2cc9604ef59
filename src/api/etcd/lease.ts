import { type Clock, pause } from '../../base/clock.js';
import { isUnanswered } from '../../base/errors.js';
import {
  type LeaseGrantRequest,
  type LeaseGrantResponse,
  type LeaseKeepAliveRequest,
  type LeaseKeepAliveResponse,
  LeaseService,
} from '../../gen/etcdserverpb/lease.js';
import { ttlSecondsMax } from '../../model/operations/lease.js';
import type { Acceptor } from '../../rpc/streams/channel.js';
import { type EtcdCall, type Translation, translation } from './call.js';
import { etcdError, failResumable, reasonOf } from './errors.js';
import { etcdLease, ownLease } from './keys.js';
import { newestRevision } from './revision.js';
import { inBatches } from './streams.js';

/** The shortest time of a lease, in seconds: with etcd's own settings, this is one and a half election time-outs. */
const ttlSecondsMin = 2;

export const leaseTranslations: readonly Translation[] = [
  translation(LeaseService.leaseGrant, grantLease),
  translation(LeaseService.leaseRevoke, async (call, { ID }) => {
    const id = ownLease(ID);
    if (id === undefined) throw etcdError('leaseNotFound');
    const { revision } = await call.run('revokeLease', { id, request: undefined });
    return { header: call.header(revision) };
  }),
  // A lease that has ended is no error: its time is -1.
  translation(LeaseService.leaseTimeToLive, async (call, { ID, keys: withKeys }) => {
    const id = ownLease(ID);
    const [revision, answer] = await Promise.all([
      newestRevision(call),
      id === undefined ? id : call.run('getLease', { id, withKeys }).catch(noLease),
    ]);
    const header = call.header(revision);
    if (answer?.lease === undefined) return { header, ID, TTL: -1, grantedTTL: 0, keys: [] };
    const { ttlSeconds: grantedTTL, leftMs } = answer.lease;
    return { header, ID, TTL: Math.floor(leftMs / 1_000), grantedTTL, keys: answer.keys };
  }),
  // The lease that ends first comes first.
  translation(LeaseService.leaseLeases, async (call) => {
    const [revision, all] = await Promise.all([newestRevision(call), call.run('listLeases', {})]);
    const leases = all.leases.toSorted((a, b) => a.leftMs - b.leftMs);
    return {
      header: call.header(revision),
      leases: leases.map(({ id }) => ({ ID: etcdLease(id) })),
    };
  }),
];

export async function grantLease(
  call: EtcdCall,
  { ID, TTL }: LeaseGrantRequest,
): Promise<LeaseGrantResponse> {
  if (TTL > ttlSecondsMax) throw etcdError('ttlTooLarge');
  const ttlSeconds = Math.max(TTL, ttlSecondsMin);
  const asked = { ttlSeconds, id: ownLease(ID), request: undefined };
  const { id, revision } = await call.run('grantLease', asked);
  return { header: call.header(revision), ID: etcdLease(id), TTL: ttlSeconds, error: '' };
}

/** A lease that has ended is no error: its time is 0. */
async function keepAlive(
  call: EtcdCall,
  { ID }: LeaseKeepAliveRequest,
): Promise<LeaseKeepAliveResponse> {
  const id = ownLease(ID);
  const lease = id === undefined ? id : await call.run('keepLeaseAlive', { id }).catch(noLease);
  const revision = lease?.served?.revision ?? (await newestRevision(call));
  return { header: call.header(revision), ID, TTL: lease?.ttlSeconds ?? 0 };
}

function noLease(thrown: unknown): undefined {
  if (reasonOf(thrown) !== 'LEASE_NOT_FOUND') throw thrown;
}

const end = Symbol('end');
/** Milliseconds before a keepalive is sent again. */
const retryMs = 50;
/** Deadlines that one keepalive may miss while the chain is not stalled. */
const timeoutsMax = 3;

/** Serves all keepalives of a lease that arrive before it begins: clients repeat a keepalive while it is unanswered. */
interface Renewal {
  readonly request: LeaseKeepAliveRequest;
  answer?: Promise<Renewed | undefined>;
}

interface Renewed {
  readonly response: LeaseKeepAliveResponse;
  /** Monotonic milliseconds. */
  readonly at: number;
}

/** A client counts the TTL from the answer's arrival, and an answer may have waited for earlier ones. Undefined: no time is left. */
function aged(renewed: Renewed | undefined, clock: Clock): LeaseKeepAliveResponse | undefined {
  if (renewed === undefined || renewed.response.TTL === 0) return renewed?.response;
  const TTL = renewed.response.TTL - Math.floor((clock.monotonic() - renewed.at) / 1_000);
  return TTL > 0 ? { ...renewed.response, TTL } : undefined;
}

/** Answers keepalives in their order. The stream ends after the last answer to a client that sends nothing more. */
export function acceptKeepAlives(
  begin: (token: string | undefined) => EtcdCall,
  clock: Clock,
): Acceptor<LeaseKeepAliveResponse, LeaseKeepAliveRequest> {
  return (channel) => {
    const waiting = new Map<string, Renewal>();
    // The next stream of the client would bring the same load again. So the stream ends only if another server may do better.
    const renew = async (request: LeaseKeepAliveRequest): Promise<Renewed | undefined> => {
      waiting.delete(request.ID);
      for (let timeouts = 0; !channel.isClosed; await pause(clock, retryMs)) {
        const call = begin(channel.token);
        try {
          return { response: await keepAlive(call, request), at: clock.monotonic() };
        } catch (thrown) {
          if (reasonOf(thrown) === 'OVERLOADED') continue;
          timeouts += 1;
          const isBusy = isUnanswered(thrown) && !call.isStalled;
          if (!isBusy || timeouts > timeoutsMax) failResumable(channel, thrown);
        }
      }
      return undefined;
    };
    const add = inBatches<Renewal | typeof end>(channel, async (messages) => {
      const renewals = messages.filter((message) => message !== end);
      for (const renewal of renewals) renewal.answer ??= renew(renewal.request);
      for (const renewal of renewals) {
        let answer = aged(await renewal.answer, clock);
        if (answer === undefined) {
          renewal.answer = renew(renewal.request);
          answer = (await renewal.answer)?.response;
        }
        if (answer === undefined) return;
        if (!channel.send(answer)) channel.close('the client does not read its answers');
      }
      // A client sends the keepalives of all its leases at once: thousands of answers need more than one queue.
      await channel.drained();
      if (renewals.length < messages.length) channel.close('ended by the client');
    });
    const message = (request: LeaseKeepAliveRequest): void => {
      const renewal = waiting.get(request.ID) ?? { request };
      waiting.set(request.ID, renewal);
      add(renewal);
    };
    return { message, finished: () => add(end), closed: () => undefined };
  };
}
