import { systemClock } from '../../../src/base/clock.js';
import { systemRandom } from '../../../src/base/random.js';
import type { Listener } from '../../../src/net/http/endpoint.js';
import { type ListenOptions, listen } from '../../../src/net/listener.js';
import type { GuardOptions } from '../../../src/rpc/guard.js';
import { Handshake } from '../../../src/rpc/handshake.js';
import type { Method } from '../../../src/rpc/method.js';
import { RequestMemory } from '../../../src/rpc/request-memory.js';
import { ResponseMemory } from '../../../src/rpc/response-budget.js';

/** The parts of a guard for a process that is no server: a test, or a benchmark. */
export function guardParts(
  process = 'test',
): Pick<GuardOptions, 'memory' | 'random' | 'handshake'> {
  return {
    memory: {
      requests: new RequestMemory(systemClock),
      responses: new ResponseMemory(systemClock),
    },
    random: systemRandom,
    handshake: new Handshake({ process, clock: systemClock, refused: () => undefined }),
  };
}

/** Serves methods at a free port of this machine. */
export function listenWith(
  methods: readonly Method[],
  more: Partial<ListenOptions> = {},
): Promise<Listener> {
  return listen({ address: '127.0.0.1:0', flag: '--listen', methods, ...guardParts(), ...more });
}
