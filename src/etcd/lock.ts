import { status } from '@grpc/grpc-js';
import type {
  LockRequest,
  LockResponse,
  UnlockRequest,
  UnlockResponse,
} from '../gen/v3lockpb/lock.js';
import type { Call } from './call.js';
import { EtcdError } from './errors.js';
import { checkKey } from './keys.js';
import type { CallStore } from './lock-store.js';
import { takeTurn } from './turn.js';

const lost = new EtcdError(status.UNKNOWN, 'mutex: session is expired');

export async function lock(
  call: Call,
  { name, lease }: LockRequest,
  store: CallStore,
): Promise<LockResponse> {
  const { place, revision } = await takeTurn(call, store, { name, lease, lost });
  return { header: call.header(revision), key: place.key };
}

export async function unlock(call: Call, { key }: UnlockRequest): Promise<UnlockResponse> {
  checkKey(key);
  const { revision } = await call.run('delete', { key, request: undefined });
  return { header: call.header(revision) };
}
