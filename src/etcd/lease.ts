import { KeychainError } from '../base/errors.js';
import { ttlSecondsMax } from '../data/lease.js';
import type {
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  LeaseLeasesResponse,
  LeaseRevokeRequest,
  LeaseRevokeResponse,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
} from '../gen/etcdserverpb/lease.js';
import type { Call } from './call.js';
import { etcdError } from './errors.js';
import { etcdLease, ownLease } from './lease-id.js';
import { newestRevision } from './revision.js';

/** The shortest time of a lease, in seconds: with etcd's own settings, this is one and a half election time-outs. */
const ttlSecondsMin = 2;

export async function grantLease(
  call: Call,
  { ID, TTL }: LeaseGrantRequest,
): Promise<LeaseGrantResponse> {
  if (TTL > ttlSecondsMax) throw etcdError('ttlTooLarge');
  const ttlSeconds = Math.max(TTL, ttlSecondsMin);
  const asked = { ttlSeconds, id: ownLease(ID), request: undefined };
  const { id, revision } = await call.run('grantLease', asked);
  return { header: call.header(revision), ID: etcdLease(id), TTL: ttlSeconds, error: '' };
}

export async function revokeLease(
  call: Call,
  { ID }: LeaseRevokeRequest,
): Promise<LeaseRevokeResponse> {
  const id = ownLease(ID);
  if (id === undefined) throw etcdError('leaseNotFound');
  const { revision } = await call.run('revokeLease', { id, request: undefined });
  return { header: call.header(revision) };
}

/** A lease that has ended is no error: its time is 0. */
export async function keepLeaseAlive(
  call: Call,
  { ID }: LeaseKeepAliveRequest,
): Promise<LeaseKeepAliveResponse> {
  const id = ownLease(ID);
  const lease = id === undefined ? undefined : await found(call.run('keepLeaseAlive', { id }));
  // A head of 0.2.0 names no revision.
  const revision = lease?.served?.revision ?? (await newestRevision(call));
  return { header: call.header(revision), ID, TTL: lease?.ttlSeconds ?? 0 };
}

/** A lease that has ended is no error: its time is -1. */
export async function leaseTimeToLive(
  call: Call,
  { ID, keys: withKeys }: LeaseTimeToLiveRequest,
): Promise<LeaseTimeToLiveResponse> {
  const id = ownLease(ID);
  const [revision, answer] = await Promise.all([
    newestRevision(call),
    id && found(call.run('getLease', { id, withKeys })),
  ]);
  const header = call.header(revision);
  const { lease, keys } = answer || { lease: undefined, keys: [] };
  if (lease === undefined) return { header, ID, TTL: -1, grantedTTL: 0, keys: [] };
  const { ttlSeconds: grantedTTL, leftMs } = lease;
  return { header, ID, TTL: Math.floor(leftMs / 1_000), grantedTTL, keys };
}

/** The lease that ends first comes first. */
export async function listLeases(call: Call): Promise<LeaseLeasesResponse> {
  const [revision, { leases }] = await Promise.all([
    newestRevision(call),
    call.run('listLeases', {}),
  ]);
  const inOrder = [...leases].sort((a, b) => a.leftMs - b.leftMs);
  return {
    header: call.header(revision),
    leases: inOrder.map(({ id }) => ({ ID: etcdLease(id) })),
  };
}

/** Undefined: there is no such lease. */
async function found<Answer>(asked: Promise<Answer>): Promise<Answer | undefined> {
  try {
    return await asked;
  } catch (thrown) {
    if (KeychainError.from(thrown).reason === 'LEASE_NOT_FOUND') return undefined;
    throw thrown;
  }
}
