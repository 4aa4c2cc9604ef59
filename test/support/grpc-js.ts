import { Metadata, type ServerDuplexStream, type StatusObject } from '@grpc/grpc-js';
import { KeychainError } from '../../src/base/errors.js';
import { errorHeaders } from '../../src/net/grpc/errors.js';
import type { Acceptor } from '../../src/rpc/streams/channel.js';
import { StreamChannel } from '../../src/rpc/streams/stream-channel.js';

/* Our handlers on a server of grpc-js, which stands for a former release, or is the reference for our own server. */

/** The status of a KeychainError, as a handler of grpc-js gives it. */
export function toServiceError(thrown: unknown): Partial<StatusObject> {
  const headers = errorHeaders(KeychainError.from(thrown));
  const name = 'grpc-status-details-bin';
  const metadata = new Metadata();
  metadata.set(name, Buffer.from(headers[name] ?? '', 'base64'));
  return {
    code: Number(headers['grpc-status']),
    details: decodeURI(headers['grpc-message'] ?? ''),
    metadata,
  };
}

export function serveBidi<Out, In>(
  accept: Acceptor<Out, In>,
): (call: ServerDuplexStream<In, Out>) => void {
  return (call) => {
    const channel = new StreamChannel<Out, In>();
    call.on('data', (message: In) => channel.arrived(message));
    call.on('end', () => channel.finished());
    call.on('cancelled', () => channel.ended('cancelled'));
    call.on('error', (error: Error) => channel.ended(error.message));
    channel.attach(
      {
        hasRoom: (underway) => underway === 0,
        write: (message, taken) => void call.write(message, taken),
        end: (_reason, error) =>
          void (error === undefined ? call.end() : call.emit('error', toServiceError(error))),
      },
      accept(channel),
    );
  };
}
