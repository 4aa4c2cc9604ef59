import { encodedInPieces } from '../base/message-writer.js';
import { ChainService, FollowDown, type FollowUp } from '../gen/keychaindb/v1/chain.js';
import { KVService } from '../gen/keychaindb/v1/kv.js';
import type { OperationLimits } from '../model/operations/limits.js';
import { hostOf, senderAt } from '../rpc/call.js';
import { type Definition, type Method, stream, unary } from '../rpc/method.js';
import { type Executor, operationMethods } from '../rpc/operations.js';
import { unsharedBytesMax } from '../rpc/streams/shared-encoding.js';
import type { NodeHandle } from './runtime.js';

/** Large blocks and snapshot records are sent without a copy. */
const followDefinition: Definition<FollowUp, FollowDown> = {
  ...ChainService.follow,
  responsePieces: (message) =>
    message.items.some(
      ({ item }) => item?.$case !== 'block' || item.value.length > unsharedBytesMax,
    )
      ? encodedInPieces(FollowDown, message)
      : undefined,
};

/** What a node offers. It answers reads itself, and writes only as the head. @param node the present incarnation */
export function nodeMethods(node: () => NodeHandle, limits: OperationLimits): readonly Method[] {
  const execute: Executor['execute'] = (operation, edge) =>
    node().execute(operation, typeof edge === 'object' ? senderAt(edge.connection) : undefined);
  return [
    ...operationMethods({ execute }, limits),
    stream(KVService.session, (call, channel) =>
      node().acceptOperations(channel, hostOf(call.connection.peer)),
    ),
    stream(KVService.watch, (_call, channel) => node().acceptWatch(channel)),
    stream(followDefinition, (_call, channel) => node().acceptFollow(channel)),
    stream(ChainService.peer, (_call, channel) => node().acceptPeer(channel)),
    stream(ChainService.probe, (_call, channel) => node().acceptProbe(channel)),
    unary(ChainService.inspect, (_call, { hash }) => node().inspect(hash)),
  ];
}
