import t from 'tap';
import { EtcdClient } from '../../tools/lab/etcd-api/client.js';
import { startLab } from '../support/labs.js';

/* Clients of the services Lock and Election that end before they have their turn. The conversations show the answers to the others. */

const lab = await startLab(t, { servers: 1 });
const [server] = lab.of('proxy');
const client = new EtcdClient(server?.grpc ?? '');
t.teardown(() => client.close());

/** Tells each change of a place. */
async function follow(name: string) {
  const changes = client.open('Watch');
  const range = { key: Buffer.from(`${name}/`), range_end: Buffer.from(`${name}0`) };
  changes.send({ create_request: range });
  await changes.read(1);
  const next = async (): Promise<unknown> => {
    const [message] = await changes.read(1);
    const { events = [] } = message as { events?: { type: string; kv: { key: Buffer } }[] };
    return events.map(({ type, kv }) => `${type} ${kv.key}`);
  };
  return { next, end: () => changes.cancel() };
}

t.test('a client of gRPC that waits no longer leaves its place', async (t) => {
  for (const ID of [7, 8]) await client.call('LeaseGrant', { ID, TTL: 600 });
  const places = await follow('e');
  const name = Buffer.from('e');
  t.match(await client.call('Campaign', { name, lease: 7 }), { leader: { lease: '7' } });
  t.same(await places.next(), ['PUT e/7']);
  const waiting = client.begin('Campaign', { name, lease: 8 });
  t.same(await places.next(), ['PUT e/8']);
  waiting.cancel();
  t.same(await places.next(), ['DELETE e/8']);
  places.end();
});

t.test('a client of HTTP that is gone leaves its place', async (t) => {
  for (const ID of [17, 18]) await client.call('LeaseGrant', { ID, TTL: 600 });
  const places = await follow('l');
  const lock = (lease: number, signal?: AbortSignal) =>
    fetch(`http://${server?.grpc}/v3/lock/lock`, {
      method: 'POST',
      body: JSON.stringify({ name: btoa('l'), lease }),
      ...(signal && { signal }),
    });
  t.match(await (await lock(17)).json(), { key: btoa('l/11') });
  t.same(await places.next(), ['PUT l/11']);
  const leaving = new AbortController();
  const waiting = lock(18, leaving.signal);
  t.same(await places.next(), ['PUT l/12']);
  leaving.abort();
  await t.rejects(waiting);
  t.same(await places.next(), ['DELETE l/12']);
  places.end();
});

t.test('the leaders of an election are lines of a stream over HTTP', async (t) => {
  await client.call('LeaseGrant', { ID: 27, TTL: 600 });
  const value = Buffer.from('first');
  await client.call('Campaign', { name: Buffer.from('h'), lease: 27, value });
  const leaving = new AbortController();
  const response = await fetch(`http://${server?.grpc}/v3/election/observe`, {
    method: 'POST',
    body: JSON.stringify({ name: btoa('h') }),
    signal: leaving.signal,
  });
  for await (const chunk of response.body ?? []) {
    const line: unknown = JSON.parse(Buffer.from(chunk as Uint8Array).toString());
    t.match(line, { result: { kv: { key: btoa('h/1b'), value: btoa('first') } } });
    break;
  }
});
