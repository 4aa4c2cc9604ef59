import { KeychainError, type Reason } from '../base/errors.js';
import {
  type ServerReflectionRequest,
  type ServerReflectionResponse,
  ServerReflectionService,
} from '../gen/grpc/reflection/v1/reflection.js';
import { type Method, serviceNames, stream } from '../rpc/method.js';
import type { Channel, ChannelHandler } from '../rpc/streams/channel.js';

/** Requests of one caller. */
const waitingMax = 100;

/** Tells tools such as grpcurl which services and messages there are. Older tools ask under another name. */
export function reflectionMethods(methods: readonly Method[]): readonly Method[] {
  const names = serviceNames(methods);
  const { serverReflectionInfo: newer } = ServerReflectionService;
  const older = { ...newer, path: newer.path.replace('.v1.', '.v1alpha.') };
  return [newer, older].map((definition) =>
    stream(definition, (_call, channel) => serve(channel, names)),
  );
}

/** Answers one request after the other, and each when the answer before it has left. */
function serve(
  channel: Channel<ServerReflectionResponse>,
  names: readonly string[],
): ChannelHandler<ServerReflectionRequest> {
  // The descriptions take memory, and few processes are ever asked for them.
  const answers = import('./reflection-answers.js');
  const refuse = (reason: Reason, why: string): void =>
    channel.close(why, new KeychainError(reason, why));
  let last: Promise<unknown> = answers.catch((error: unknown) =>
    refuse('NOT_SERVING', `the descriptions can't be loaded: ${String(error)}`),
  );
  let waiting = 0;
  const answer = async (request: ServerReflectionRequest): Promise<void> => {
    waiting -= 1;
    if (channel.isClosed) return;
    channel.send((await answers).answerTo(request, names));
    await channel.drained();
  };
  return {
    message: (request) => {
      waiting += 1;
      if (waiting <= waitingMax) last = last.then(() => answer(request));
      else refuse('OVERLOADED', `at most ${waitingMax} requests can wait for their answers`);
    },
    finished: () => void last.then(() => channel.close('ended by the client')),
    closed: () => undefined,
  };
}
