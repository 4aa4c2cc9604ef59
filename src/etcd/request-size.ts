import { status } from '@grpc/grpc-js';
import { valueBytesMaxDefault } from '../base/limits.js';
import type { OperationLimits } from '../data/limits.js';
import { EtcdError, etcdError } from './errors.js';

/** Bytes that etcd takes from the network beyond its largest request. */
const overheadBytes = 512 << 10;

/** The error for a request with so many bytes, or undefined. A request may be as large as a value, and never less than etcd's default. */
export function sizeFault(
  bytes: number,
  { valueBytesMax }: OperationLimits,
): EtcdError | undefined {
  const requestBytesMax = Math.max(valueBytesMax, valueBytesMaxDefault);
  const messageBytesMax = requestBytesMax + overheadBytes;
  if (bytes <= requestBytesMax) return undefined;
  if (bytes <= messageBytesMax) return etcdError('tooLarge');
  const message = `grpc: received message larger than max (${bytes} vs. ${messageBytesMax})`;
  return new EtcdError(status.RESOURCE_EXHAUSTED, message);
}
