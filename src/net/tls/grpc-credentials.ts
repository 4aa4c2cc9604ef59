import { CallCredentials, ChannelCredentials } from '@grpc/grpc-js';
import type { Connector } from './secure-connector.js';

type GrpcConnector = ReturnType<ChannelCredentials['_createSecureConnector']>;
type Target = Parameters<ChannelCredentials['_createSecureConnector']>[0];

/**
 * Lets clients of grpc-js connect as `SecureConnector` does. Their own credentials keep one certificate for ever, and know no way to
 * connect without TLS where there is none.
 */
class GrpcCredentials extends ChannelCredentials {
  readonly #connector: Connector;

  constructor(connector: Connector) {
    super();
    this.#connector = connector;
  }

  override _isSecure(): boolean {
    return true;
  }

  override _equals(other: ChannelCredentials): boolean {
    return this === other;
  }

  override _createSecureConnector(target: Target): GrpcConnector {
    const credentials = CallCredentials.createEmpty();
    return {
      connect: async (socket) => {
        const secured = await this.#connector.secure(socket, target.path, 'h2');
        return { socket: secured, secure: true };
      },
      waitForReady: () => Promise.resolve(),
      getCallCredentials: () => credentials,
      destroy: () => undefined,
    };
  }
}

/** For a client of grpc-js. @param connector undefined: without TLS */
export function credentialsOf(connector: Connector | undefined): ChannelCredentials {
  if (connector === undefined) return ChannelCredentials.createInsecure();
  const known = credentials.get(connector) ?? new GrpcCredentials(connector);
  credentials.set(connector, known);
  return known;
}

/** One for each connector: grpc-js shares connections only between clients with the same credentials. */
const credentials = new WeakMap<Connector, GrpcCredentials>();
