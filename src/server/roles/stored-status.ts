import {
  type ChainStatusRequest,
  type ChainStatusResponse,
  CoordinatorService,
} from '../../gen/keychaindb/v1/coordinator.js';
import { type Method, unary } from '../../rpc/method.js';

/** V5: the workers of a server ask for its stored view at the peer port, where its coordinator would answer. */
export function withStoredStatus(
  methods: readonly Method[],
  stored: ((timeoutMs: number) => Promise<ChainStatusResponse | undefined>) | undefined,
): readonly Method[] {
  const { chainStatus } = CoordinatorService;
  return methods.map((method) => {
    if (
      stored === undefined ||
      method.definition.path !== chainStatus.path ||
      method.kind !== 'unary'
    )
      return method;
    return unary(chainStatus, async (call, request: ChainStatusRequest) => {
      const answer = request.stored === true ? await stored(call.timeoutMs) : undefined;
      return answer ?? ((await method.run(call, request)) as ChainStatusResponse);
    });
  });
}
