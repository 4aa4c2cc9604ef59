import { type ServerDuplexStream, type ServiceDefinition, status } from '@grpc/grpc-js';
import {
  type ServerReflectionRequest,
  type ServerReflectionResponse,
  ServerReflectionService,
} from '../gen/grpc/reflection/v1/reflection.js';
import type { GrpcService } from '../net/grpc/grpc-service.js';

type Call = ServerDuplexStream<ServerReflectionRequest, ServerReflectionResponse>;

/** Requests of one caller. */
const waitingMax = 100;

/** Tells tools such as grpcurl which services and messages there are. Older tools ask under another name. */
export function reflection(services: readonly GrpcService[]): readonly GrpcService[] {
  const paths = services.flatMap(({ definition }) => Object.values(definition));
  const names = [...new Set(paths.map(({ path }) => path.split('/')[1] ?? ''))].sort();
  const implementation = { serverReflectionInfo: (call: Call): void => serve(call, names) };
  const { serverReflectionInfo } = ServerReflectionService;
  const path = serverReflectionInfo.path.replace('.v1.', '.v1alpha.');
  const older: ServiceDefinition = { serverReflectionInfo: { ...serverReflectionInfo, path } };
  return [ServerReflectionService, older].map((definition) => ({ definition, implementation }));
}

/** Answers one request after the other, and each when the answer before it has left. */
function serve(call: Call, names: readonly string[]): void {
  // The descriptions take memory, and few processes are ever asked for them.
  const answers = import('./reflection-answers.js');
  const waiting: ServerReflectionRequest[] = [];
  let isBusy = false;
  let isEnded = false;
  const next = (): void => {
    const request = waiting.shift();
    isBusy = request !== undefined;
    if (request !== undefined) {
      answers.then(
        ({ answerTo }) => call.write(answerTo(request, names), next),
        // E.g. another version was installed while this process runs.
        (error: unknown) => {
          const details = `the descriptions can't be loaded: ${String(error)}`;
          call.emit('error', { code: status.UNAVAILABLE, details });
        },
      );
    } else if (isEnded) call.end();
  };
  call.on('data', (request: ServerReflectionRequest) => {
    if (waiting.length === waitingMax) {
      const details = `at most ${waitingMax} requests can wait for their answers`;
      call.emit('error', { code: status.RESOURCE_EXHAUSTED, details });
      return;
    }
    waiting.push(request);
    if (!isBusy) next();
  });
  call.on('end', () => {
    isEnded = true;
    if (!isBusy) next();
  });
}
