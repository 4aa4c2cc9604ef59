import { gunzipSync, inflateSync } from 'node:zlib';
import { status } from '@grpc/grpc-js';
import { RpcError } from './rpc-error.js';

const unpack = new Map([
  ['gzip', gunzipSync],
  ['deflate', inflateSync],
]);

/**
 * Decompresses a message. Throws RpcError.
 * @param bytesMax the work ends here, since a few bytes may stand for millions
 */
export function unpacked(message: Uint8Array, encoding: string, bytesMax: number): Uint8Array {
  if (encoding === 'identity') return message;
  const unpackWith = unpack.get(encoding);
  if (unpackWith === undefined) {
    const why = `Received message compressed with unsupported encoding "${encoding}"`;
    throw new RpcError(status.UNIMPLEMENTED, why);
  }
  try {
    return unpackWith(message, { maxOutputLength: bytesMax });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ERR_BUFFER_TOO_LARGE') {
      throw new RpcError(status.INTERNAL, 'Failed to decompress message');
    }
    const why = `Received message that decompresses to a size larger than ${bytesMax}`;
    throw new RpcError(status.RESOURCE_EXHAUSTED, why);
  }
}
