import { EventEmitter, once } from 'node:events';
import type { ServerDuplexStream } from '@grpc/grpc-js';
import t from 'tap';
import { reflection } from '../../src/api/reflection.js';
import type {
  ServerReflectionRequest,
  ServerReflectionResponse,
} from '../../src/gen/grpc/reflection/v1/reflection.js';
import { KVService } from '../../src/gen/keychaindb/v1/kv.js';

type Asked = NonNullable<ServerReflectionRequest['messageRequest']>;

/** A caller that asks everything at once. */
class Caller extends EventEmitter {
  readonly answers: ServerReflectionResponse[] = [];

  write(answer: ServerReflectionResponse, taken: () => void): boolean {
    this.answers.push(answer);
    setImmediate(taken);
    return true;
  }

  end(): void {
    this.emit('over');
  }
}

async function ask(path: string, ...asked: readonly Asked[]): Promise<unknown[]> {
  const services = reflection([{ definition: KVService, implementation: {} }]);
  const service = services.find(
    ({ definition }) => definition['serverReflectionInfo']?.path === path,
  );
  const caller = new Caller();
  const handle = service?.implementation['serverReflectionInfo'] as unknown as (
    call: ServerDuplexStream<ServerReflectionRequest, ServerReflectionResponse>,
  ) => void;
  handle(
    caller as unknown as ServerDuplexStream<ServerReflectionRequest, ServerReflectionResponse>,
  );
  const over = once(caller, 'over');
  for (const messageRequest of asked) caller.emit('data', { host: '', messageRequest });
  caller.emit('end');
  await over;
  return caller.answers.map(({ messageResponse }) => messageResponse);
}

t.test('tools find services and messages under both names of reflection', async (t) => {
  for (const version of ['v1', 'v1alpha']) {
    const answers = await ask(
      `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`,
      { $case: 'listServices', value: '' },
      { $case: 'fileContainingSymbol', value: 'keychaindb.v1.KV.Get' },
      { $case: 'fileContainingSymbol', value: 'mvccpb.KeyValue' },
      { $case: 'fileByFilename', value: 'keychaindb/v1/log.proto' },
      { $case: 'fileByFilename', value: 'none.proto' },
    );
    t.match(answers, [
      { value: { service: [{ name: 'keychaindb.v1.KV' }] } },
      { $case: 'fileDescriptorResponse' },
      { $case: 'fileDescriptorResponse' },
      { $case: 'fileDescriptorResponse' },
      { $case: 'errorResponse', value: { errorCode: 5, errorMessage: /none.proto/ } },
    ]);
  }
});

t.test('a caller that asks without reading is refused', async (t) => {
  const many = Array.from({ length: 102 }, (): Asked => ({ $case: 'listServices', value: '' }));
  const path = '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo';
  const refusal = await ask(path, ...many).catch((thrown: unknown) => thrown);
  t.match(refusal, { details: /at most 100 requests/ });
});
