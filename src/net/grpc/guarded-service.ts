import type { Socket } from 'node:net';
import type {
  handleUnaryCall,
  MethodDefinition,
  UntypedServiceImplementation,
} from '@grpc/grpc-js';
import { tokenOfCall } from './bearer-token.js';
import { toServiceError } from './errors.js';
import type { GrpcService } from './grpc-service.js';
import { socketOf } from './served-call.js';

type Method = Pick<MethodDefinition<never, never>, 'path' | 'requestStream' | 'responseStream'>;

/**
 * A service with a guard before each of its unary calls.
 * @param permit gets the path of the method, and the token and the connection of the caller; rejects with the refusal
 */
export function withPermit<Service extends UntypedServiceImplementation>(
  definition: GrpcService['definition'],
  service: Service,
  permit: (path: string, token: string | undefined, socket: Socket | undefined) => Promise<void>,
): GrpcService {
  const guard = ({ path }: Method, name: string) => {
    const run = service[name] as handleUnaryCall<unknown, unknown>;
    const served: handleUnaryCall<unknown, unknown> = (call, callback) => {
      permit(path, tokenOfCall(call), socketOf(call)).then(
        () => run(call, callback),
        (thrown: unknown) => callback(toServiceError(thrown)),
      );
    };
    return [name, served] as const;
  };
  const unary = Object.entries(definition)
    .filter(([, { requestStream, responseStream }]) => !requestStream && !responseStream)
    .map(([name, method]) => guard(method, name));
  return { definition, implementation: { ...service, ...Object.fromEntries(unary) } };
}
