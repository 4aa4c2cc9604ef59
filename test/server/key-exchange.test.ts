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

/** A closed member s1, and s2 without a key. Only these addresses answer. */
async function twoServers(...reached: string[]) {
  const ports = new Map<string, Endpoint>();
  const call = async (address: string, definition: Definition, request: unknown) => {
    if (!reached.includes(address)) throw new KeychainError('DEADLINE', 'no answer');
    const method = ports
      .get(address)
      ?.methods.find((each) => each.definition === definition) as UnaryMethod;
    return method.run(undefined as never, request);
  };
  const start = (id: string) => {
    const process = `server ${id}`;
    const handshake = new Handshake({ process, clock, refused: () => undefined, usesKey: true });
    handshake.cluster.adopt(Buffer.from('cluster'));
    const listen = async (endpoint: Endpoint) => {
      ports.set(endpoint.address, endpoint);
      return { close: async () => undefined };
    };
    const random = { bytes: (count: number) => Buffer.alloc(count, 1) };
    const host = {
      handshake,
      clock,
      random,
      listen,
      network: { call },
      life$: new Subject(),
      telemetry: { log: { info: () => undefined } },
    };
    const own = { id, address: `${id}:1`, listen: `${id}:1`, isServer: true, wantsSpare: false };
    return { handshake, keys: new KeyExchange(own, host as unknown as Host) };
  };
  const [member, asker] = [start('s1'), start('s2')];
  member.keys.closeAtOnce();
  await member.keys.listen({ address: 's1:1', flag: '--peer-listen', methods: [] });
  return { member, asker };
}

/** What a server says that asks a closed member for the key, and that the member cannot dial. */
async function obstacleOf(isMember: boolean): Promise<string> {
  const { member, asker } = await twoServers('s1:1');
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

t.test('a server takes the key of its cluster only from a placed address', async (t) => {
  const { member, asker } = await twoServers('s1:1', 's2:1');
  const ring = asker.handshake.keys;
  member.handshake.peers.list(new Map([['s2', 's2:1']]), ['s2:1']);
  const forgotten = t.capture(ring as never as { forget(): void }, 'forget', () => undefined);
  ring?.missed$.next({ address: 's1:1' });
  await until('the answer', () => forgotten.calls.length > 0, 5_000);
  t.equal(ring?.own, undefined);
  asker.handshake.peers.list(new Map([['s1', 's1:1']]), ['s1:1']);
  const hasKey = () => {
    ring?.missed$.next({ address: 's1:1' });
    return ring?.own ?? false;
  };
  t.same(await until('the key', hasKey, 5_000), member.handshake.keys?.own);
});
