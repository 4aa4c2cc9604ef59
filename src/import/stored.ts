import { ownLease } from '../etcd/keys.js';
import type { KeyValue } from '../gen/mvccpb/kv.js';
import type { Stored } from './source.js';

export function storedOf({ value, lease }: KeyValue): Stored {
  return { value, lease: ownLease(lease) };
}
