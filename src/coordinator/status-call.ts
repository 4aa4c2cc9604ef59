import { Metadata } from '@grpc/grpc-js';
import type { Clock } from '../base/clock.js';
import { CoordinatorClient } from '../gen/keychaindb/v1/coordinator.js';
import { introducing } from '../net/grpc/grpc-handshake.js';
import type { Handshake } from '../net/grpc/handshake.js';
import { credentialsOf } from '../net/tls/grpc-credentials.js';
import type { AskStatus } from './group.js';
import { callOnce } from './one-call.js';

/**
 * Asks a coordinator over a separate connection: when an operator looks, and every second for each proxy, which asks one
 * coordinator for the addresses of all.
 */
export function askStatus(clock: Clock, handshake: Handshake): AskStatus {
  const options = { interceptors: [introducing(handshake)] };
  return (address, timeoutMs) => {
    const client = new CoordinatorClient(address, credentialsOf(handshake.connector), options);
    return callOnce(client, clock.wall() + timeoutMs, (service, options, done) =>
      service.clusterStatus({ local: true }, new Metadata(), options, done),
    );
  };
}
