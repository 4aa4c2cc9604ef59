import { Client, credentials } from '@grpc/grpc-js';
import t from 'tap';
import { reflectionMethods } from '../../src/api/reflection.js';
import {
  type ServerReflectionRequest,
  type ServerReflectionResponse,
  ServerReflectionService,
} from '../../src/gen/grpc/reflection/v1/reflection.js';
import { KVService } from '../../src/gen/keychaindb/v1/kv.js';
import type { Call } from '../../src/rpc/call.js';
import { type StreamMethod, unary } from '../../src/rpc/method.js';
import { listenWith } from '../../tools/lab/base/listener.js';
import { FakeChannel } from '../support/fake-channel.js';

type Asked = NonNullable<ServerReflectionRequest['messageRequest']>;

/** Asks everything at once. */
async function ask(path: string, ...asked: readonly Asked[]): Promise<unknown[]> {
  const get = unary(KVService.get, () => Promise.reject(new Error('not asked')));
  const listener = await listenWith(reflectionMethods([get]));
  const client = new Client(listener.address, credentials.createInsecure());
  const { requestSerialize, responseDeserialize } = ServerReflectionService.serverReflectionInfo;
  const call = client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize);
  for (const messageRequest of asked) call.write({ host: '', messageRequest });
  call.end();
  const answers: ServerReflectionResponse[] = await call.toArray();
  client.close();
  await listener.close();
  return answers.map(({ messageResponse }) => messageResponse);
}

t.test('tools find services and messages under both names of reflection', async (t) => {
  for (const version of ['v1', 'v1alpha']) {
    const answers = await ask(
      `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`,
      { $case: 'listServices', value: '' },
      { $case: 'fileContainingSymbol', value: 'keychaindb.v1.KV.Get' },
      { $case: 'fileContainingSymbol', value: 'mvccpb.KeyValue' },
      { $case: 'fileContainingSymbol', value: 'google.rpc.ErrorInfo' },
      { $case: 'fileByFilename', value: 'keychaindb/v1/log.proto' },
      { $case: 'fileByFilename', value: 'none.proto' },
    );
    t.match(answers, [
      { value: { service: [{ name: 'keychaindb.v1.KV' }] } },
      { $case: 'fileDescriptorResponse' },
      { $case: 'fileDescriptorResponse' },
      { $case: 'fileDescriptorResponse' },
      { $case: 'fileDescriptorResponse' },
      { $case: 'errorResponse', value: { errorCode: 5, errorMessage: /none.proto/ } },
    ]);
  }
});

t.test('a caller that asks without reading is refused', async (t) => {
  const [method] = reflectionMethods([]) as StreamMethod[];
  const channel = new FakeChannel<unknown, never>('client', {
    message: () => undefined,
    closed: () => undefined,
  });
  const handler = method?.accept({} as Call, channel);
  const request = { host: '', messageRequest: { $case: 'listServices', value: '' } };
  for (let count = 0; count < 100; count += 1) handler?.message(request);
  t.notOk(channel.isClosed);
  handler?.message(request);
  t.ok(channel.isClosed);
});
