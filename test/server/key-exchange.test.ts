import { Subject } from 'rxjs';
import t from 'tap';
import { systemClock as clock } from '../../src/base/clock.js';
import { KeychainError } from '../../src/base/errors.js';
import type { Endpoint } from '../../src/net/http/endpoint.js';
import { Handshake } from '../../src/rpc/handshake.js';
import type { Definition, UnaryMethod } from '../../src/rpc/method.js';
import type { Host } from '../../src/server/host.js';
import { KeyExchange } from '../../src/server/key-exchange.js';
import { until } from '../../tools/lab/base/until.js';

/** What a server says that asks a closed member for the key, and that the member cannot dial. */
async function obstacleOf(isMember: boolean): Promise<string> {
  let port: Endpoint | undefined;
  const call = async (address: string, definition: Definition, request: unknown) => {
    if (address !== 's1:1') throw new KeychainError('DEADLINE', 'no answer');
    const method = port?.methods.find((each) => each.definition === definition) as UnaryMethod;
    return method.run(undefined as never, request);
  };
  const start = (id: string) => {
    const process = `server ${id}`;
    const handshake = new Handshake({ process, clock, refused: () => undefined, usesKey: true });
    handshake.cluster.adopt(Buffer.from('cluster'));
    const listen = async (endpoint: Endpoint) => {
      port ??= endpoint;
      return { close: async () => undefined };
    };
    const random = { bytes: (count: number) => Buffer.alloc(count, 1) };
    const host = { handshake, clock, random, listen, network: { call }, life$: new Subject() };
    const own = { id, address: `${id}:1`, listen: `${id}:1`, isServer: true, wantsSpare: false };
    return { handshake, keys: new KeyExchange(own, host as unknown as Host) };
  };
  const [member, asker] = [start('s1'), start('s2')];
  member.keys.closeAtOnce();
  await member.keys.listen({ address: 's1:1', flag: '--peer-listen', methods: [] });
  if (isMember) member.handshake.peers.list(new Map([['s2', 's2:1']]), ['s2:1']);
  asker.handshake.keys?.missed$.next({ address: 's1:1' });
  return until('the refusal', () => asker.keys.obstacle || false, 5_000);
}

t.test('only a server that the cluster does not list is told to run `member add`', async (t) => {
  t.match(await obstacleOf(false), /knows no member .* `keychaindb member add s2 s2:1`/);
  const unreached = await obstacleOf(true);
  t.match(unreached, /cannot reach s2:1\. .*check the network/);
  t.notMatch(unreached, /member add/);
});
