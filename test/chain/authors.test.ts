import t from 'tap';
import { authorText, isBy } from '../../src/base/author-text.js';
import { noBytes } from '../../src/base/bytes.js';
import { Authors, sendersAt } from '../../src/chain/requests/authors.js';
import { Access } from '../../src/gen/keychaindb/v1/auth.js';
import {
  KVService,
  type WatchRequest,
  type WatchResponse,
  WatchStart,
} from '../../src/gen/keychaindb/v1/kv.js';
import { Author } from '../../src/gen/keychaindb/v1/log.js';
import { tokenOf } from '../../src/model/auth/token.js';
import { askedOf, responseTo, withRequestId } from '../../src/model/operations/lookup.js';
import type { AskedWrite } from '../../src/model/operations/operation.js';
import { enableUsers, SimClient } from '../../tools/lab/sim/client.js';
import { Core } from '../../tools/lab/sim/core.js';
import { clientAddressOf } from '../../tools/lab/sim/machine.js';
import { SimProcess, wallStart } from '../../tools/lab/sim/process.js';
import { Script } from '../../tools/lab/sim/script.js';
import { seed } from '../support/seed.js';

/* A1 to A4. KEYCHAINDB_SEED=N replays the simulated run. */

const key = Buffer.from('mode');
const put: AskedWrite = { $case: 'put', value: { key, value: key, request: undefined } };

function recorded(authors: Authors, sender: Author | undefined, user?: string): string {
  const bytes = authors.of(put, sender, user);
  return authorText(bytes && Author.decode(bytes));
}

t.test('the head names the user itself, and keeps authors apart', async (t) => {
  const authors = new Authors();
  const sender = { address: '10.0.0.1', user: 'forged', reason: 'forged' };
  t.equal(recorded(authors, sender, 'ann'), 'ann at 10.0.0.1');
  t.equal(recorded(authors, sender, 'bob'), 'bob at 10.0.0.1');
  t.equal(
    recorded(authors, { ...sender, certificate: 'app' }, 'bob'),
    'bob at 10.0.0.1 with certificate app',
  );
  t.equal(recorded(authors, { certificate: 'c'.repeat(5_000) }), 'c'.repeat(128));
  t.equal(authors.of(put, undefined, undefined), undefined);
  const replay = askedOf(
    'replay',
    KVService.replay.requestDeserialize(Buffer.alloc(0)),
  ) as AskedWrite;
  t.equal(
    authorText(Author.decode(authors.of(replay, sender, 'root') ?? noBytes)),
    'copied from etcd',
  );
});

t.test('a node records every peer that it cannot believe', async (t) => {
  const said = (channel: object, sender?: Author): string =>
    authorText(sendersAt(channel, '10.0.0.9')({ sender }));
  const sender = { address: '10.0.0.1' };
  t.equal(said({ isWithinProcess: true }, sender), '10.0.0.1');
  t.equal(said({ isOfProxy: true }, sender), '10.0.0.1');
  t.equal(said({ isOfProxy: true }), 'via 10.0.0.9');
  t.equal(said({}, sender), '10.0.0.1 via 10.0.0.9');
  t.equal(said({}, { ...sender, via: 'a, b, c' }), '10.0.0.1 via a, 10.0.0.9');
  t.equal(said({}, { address: 'ann at 10.0.0.1\n', via: ' '.repeat(999) }), 'via 10.0.0.9');
  const ofStream = sendersAt({}, '10.0.0.9');
  t.same(
    ['a', 'b'].map((address) => ofStream({ sender: { address } })?.address),
    ['a', 'b'],
  );
});

t.test('--by selects a user, an address, or a certificate without a user', async (t) => {
  const author = { user: 'bob', address: '10.0.0.1', certificate: 'app', via: '10.0.0.9' };
  t.same(
    ['bob', '10.0.0.1', 'app', '10.0.0.9', ''].map((name) => isBy(author, name)),
    [true, true, false, false, false],
  );
  t.ok(isBy({ certificate: 'app' }, 'app'));
});

t.test(`only root sees authors, in history and in watches (seed ${seed})`, async (t) => {
  const world = new Script(seed);
  world.startAll();
  await world.until('all serve', () => Core.all(world).isWhole);
  await world.done('users are enabled', enableUsers(world, world.random.fork()));
  const root = new SimClient('desk', world, world.random.fork());
  const write = (asked: AskedWrite): Promise<unknown> =>
    world.done(
      'a write',
      root.write(
        (id) => withRequestId(asked, id),
        () => undefined,
      ),
    );
  const permission = { access: Access.READ, from: key, to: undefined };
  for (const change of [
    { $case: 'addUser', value: { name: 'ann', password: undefined } },
    { $case: 'addRole', value: { name: 'reader' } },
    { $case: 'grantPermission', value: { role: 'reader', permission } },
    { $case: 'grantRole', value: { user: 'ann', role: 'reader' } },
  ] as const) {
    await write({ $case: 'changeAuth', value: { change: { change }, request: undefined } });
  }
  await write(put);
  const users = world.of('node')[0]?.node?.state.ledger.users;
  const ann = new SimClient('ann', world, world.random.fork());
  const since = users?.users.get('ann')?.since ?? 0;
  ann.token = tokenOf(
    { tokenKey: users?.tokenKey ?? noBytes },
    { name: 'ann', since },
    wallStart + 1e8,
  );

  const shownTo = async (client: SimClient): Promise<readonly string[]> => {
    const request = { key, limit: 1, before: 0, node: '', local: false, withAuthor: true };
    const reading = client.read(askedOf('history', request));
    await world.done('history', reading);
    const shown = [...(responseTo('history', await reading)?.versions ?? [])];
    const process = new SimProcess(client.name, world.schedule, world.random.fork(), 0);
    const watches = world.network.dialer<WatchRequest, WatchResponse>(
      process,
      KVService.watch.path,
    );
    const start = {
      ...WatchStart.decode(noBytes),
      id: 1,
      key,
      revision: world.ghost.revision,
      withAuthor: true,
      token: client.token,
    };
    watches
      .dial(clientAddressOf(world.of('proxy')[0]?.id ?? ''), {
        message: ({ changes }) => shown.push(...changes),
        closed: () => undefined,
      })
      .send({ start: [start], cancel: [], progress: [] });
    await world.until('the watch has the change', () => shown.length === 2);
    return shown.map(
      ({ time, author }) => `${time ? 'time' : ''} ${author?.user} ${author?.address}`,
    );
  };
  t.same(await shownTo(root), Array(2).fill('time root desk'));
  t.same(await shownTo(ann), Array(2).fill('time undefined undefined'));
});

t.test(`a write that goes round a cut names its client, and the way (seed ${seed})`, async (t) => {
  const world = new Script(seed);
  await world.begin();
  const relayed = (): Author | undefined =>
    world.ghost.committed
      .map(({ author = noBytes }) => Author.decode(author))
      .find(({ via }) => via?.includes(','));
  // An eviction may end the need for a relay. The cluster's own checker compares each write with its true client.
  for (let round = 0; round < 20 && relayed() === undefined; round += 1) {
    world.network.healAll();
    await world.until('all serve', () => Core.all(world).isWhole);
    const [head = '', , tail = ''] = world.ghost.decided?.members.map(({ id }) => id) ?? [];
    world.network.cut(head, tail);
    world.network.cut(tail, head);
    await world.pass(8_000);
  }
  t.match(relayed(), { address: /\w/, via: /^s\d, s\d$/ });
});
