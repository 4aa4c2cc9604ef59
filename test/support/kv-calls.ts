import type { handleUnaryCall, ServerUnaryCall, sendUnaryData } from '@grpc/grpc-js';
import type { Random } from '../../src/base/random.js';
import { askedOf, unaryCalls } from '../../src/data/lookup.js';
import type { Answer, Asked, Verb } from '../../src/data/operation.js';
import type { KVServer, KVService } from '../../src/gen/keychaindb/v1/kv.js';
import { AnswerRooms } from '../../src/net/grpc/answer-rooms.js';
import { toServiceError } from '../../src/net/grpc/errors.js';
import { traceOfCall } from '../../src/net/grpc/grpc-trace.js';
import { failureOf, type KvHandler, leftMsOf } from '../../src/rpc/operations.js';
import { heldBytes } from '../../src/rpc/response-budget.js';

/** The unary methods of KV. */
type KvCalls = {
  readonly [Method in Exclude<keyof typeof KVService, 'session' | 'watch'>]: KVServer[Method];
};

/** The unary calls of KV for any server with the interface of grpc-js: `DirectCalls` answers as they do. */
export function kvCalls(handler: KvHandler, random: Random): KvCalls {
  const rooms = new AnswerRooms();
  const run = async (
    verb: Verb,
    call: ServerUnaryCall<Asked['value'], Answer['value']>,
    callback: sendUnaryData<Answer['value']>,
  ): Promise<void> => {
    try {
      const timeoutMs = handler.budgetMs(leftMsOf(call.getDeadline()));
      const trace = traceOfCall(call, random);
      const operation = askedOf(verb, call.request);
      const { result } = await handler.execute({ id: 0, timeoutMs, trace, operation });
      if (result?.$case !== verb) throw failureOf(result);
      const refusal = rooms.refusal(call, heldBytes({ id: 0, result }));
      if (refusal !== undefined) throw refusal;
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
