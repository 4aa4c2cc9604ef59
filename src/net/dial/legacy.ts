import { Client, type Metadata, type MethodDefinition, type ServiceError } from '@grpc/grpc-js';
import type { Channel, ChannelHandler } from '../../rpc/streams/channel.js';
import { StreamChannel } from '../../rpc/streams/stream-channel.js';
import { fromServiceError } from '../grpc/errors.js';
import { credentialsOf } from '../tls/grpc-credentials.js';
import type { Connections } from './connections.js';
import { clientOptions, headersIn, metadataOf, newConnection, openGrpc } from './grpc-call.js';

/*
 * Streams between our processes over gRPC. Release 0.1.0 speaks no frames: it answers their opening with HTTP/2, or just ends the
 * connection. It has no TLS either, so a process that speaks TLS speaks frames.
 */

/** Our processes repeat lost messages themselves, and soon. */
const streamOptions = {
  ...clientOptions,
  ...newConnection,
  'grpc.enable_channelz': 0,
  'grpc.service_config_disable_resolution': 1,
} as const;

/** Its `dial` also takes a channel that the owner has already, and that has carried nothing. */
export function dialGrpc<Out, In>(connections: Connections, method: MethodDefinition<Out, In>) {
  return {
    dial(
      address: string,
      handler: ChannelHandler<In>,
      channel = new StreamChannel<Out, In>(),
    ): Channel<Out> {
      const { handshake, connector } = connections;
      const { target, options } = connections.targetFor(address);
      const client = new Client(target, credentialsOf(connector), { ...streamOptions, ...options });
      const { call } = openGrpc(client, method, handler, channel, metadataOf(handshake?.headers));
      const forget = connections.hold(channel);
      // Metadata comes before the first message.
      call.on('metadata', (answered: Metadata) => {
        const refusal = handshake?.meet(headersIn(answered), address);
        if (refusal !== undefined) channel.close(refusal.message);
      });
      call.on('error', (error: ServiceError) => {
        const refusal = fromServiceError(error);
        if (refusal !== undefined) handshake?.refusedBy(refusal, address);
      });
      call.on('status', () => {
        forget();
        client.close();
      });
      return channel;
    },
  };
}
