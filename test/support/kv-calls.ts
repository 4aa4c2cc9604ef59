import type { handleUnaryCall, ServerUnaryCall, sendUnaryData } from '@grpc/grpc-js';
import type { KVServer, KVService } from '../../src/gen/keychaindb/v1/kv.js';
import { askedOf, unaryCalls } from '../../src/model/operations/lookup.js';
import type { Answer, Asked, Verb } from '../../src/model/operations/operation.js';
import { metadataOf } from '../../src/net/dial/grpc-call.js';
import { traceAskedHeader, traceIdHeader } from '../../src/rpc/guard.js';
import { type Executor, failureOf } from '../../src/rpc/operations.js';
import { parseTraceparent, traceIdOf } from '../../src/rpc/streams/trace-context.js';
import { toServiceError } from './grpc-js.js';

/** The unary methods of KV. */
type KvCalls = {
  readonly [Method in Exclude<keyof typeof KVService, 'session' | 'watch'>]: KVServer[Method];
};

/** The unary calls of KV for any server with the interface of grpc-js: our server answers as they do. */
export function kvCalls(handler: Executor): KvCalls {
  const run = async (
    verb: Verb,
    call: ServerUnaryCall<Asked['value'], Answer['value']>,
    callback: sendUnaryData<Answer['value']>,
  ): Promise<void> => {
    try {
      const trace = parseTraceparent(call.metadata.get('traceparent')[0]?.toString());
      if (call.metadata.get(traceAskedHeader)[0] === '1')
        call.sendMetadata(metadataOf({ [traceIdHeader]: traceIdOf(trace) }));
      const operation = askedOf(verb, call.request);
      const { result } = await handler.execute({ id: 0, timeoutMs: 0, trace, operation });
      if (result?.$case !== verb) throw failureOf(result);
      callback(null, result.value);
    } catch (error) {
      callback(toServiceError(error));
    }
  };
  const served = (verb: Verb): handleUnaryCall<Asked['value'], Answer['value']> => {
    return (call, callback) => void run(verb, call, callback);
  };
  return Object.fromEntries(unaryCalls.map(({ verb }) => [verb, served(verb)])) as KvCalls;
}
