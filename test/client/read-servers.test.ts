import {
  Server,
  ServerCredentials,
  type ServerDuplexStream,
  type ServerUnaryCall,
  type sendUnaryData,
} from '@grpc/grpc-js';
import t, { type Test } from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { KeychainError } from '../../src/base/errors.js';
import { type ConnectOptions, connect, type KeychainClient } from '../../src/client/client.js';
import { discoveryMs, readsPerTrial, trialMsLongest } from '../../src/client/limits.js';
import { newAddresses } from '../../src/client/read-servers.js';
import {
  ClusterService,
  Member,
  type MemberListResponse,
} from '../../src/gen/etcdserverpb/cluster.js';
import { ResponseHeader } from '../../src/gen/etcdserverpb/header.js';
import {
  CoordinatorService,
  GetMembersResponse,
  View,
} from '../../src/gen/keychaindb/v1/coordinator.js';
import {
  GetResponse,
  KVService,
  LoginResponse,
  Served,
  type SessionRequest,
  type SessionResponse,
} from '../../src/gen/keychaindb/v1/kv.js';
import { freePorts } from '../../src/net/socket/free-ports.js';
import { toOperationError } from '../../src/rpc/streams/operation-error.js';
import { readers, readUntilAt, SkippingClock } from '../support/read-until.js';

/** A server that answers every read with its name. */
class FakeServer {
  readonly name: string;
  cluster: number;
  address = '127.0.0.1:0';
  /** Undefined: it has no member list. */
  listed: readonly string[] | undefined = [];
  mood: 'answers' | 'refuses' | 'silent' = 'answers';
  /** The kinds of calls that have arrived, and 'token' if one had a token. */
  readonly seen = new Set<string>();
  /** The key of each read that has arrived. */
  readonly keys: string[] = [];
  #server = new Server();

  constructor(name: string, cluster: number) {
    this.name = name;
    this.cluster = cluster;
  }

  async start(): Promise<void> {
    const { memberList } = ClusterService;
    const { getMembers } = CoordinatorService;
    this.#server = new Server();
    this.#server.addService(
      { memberList, getMembers, session: KVService.session },
      {
        memberList: this.#unary('memberList', () => this.#list()),
        getMembers: this.#unary('getMembers', () => ({
          ...GetMembersResponse.decode(noBytes),
          view: { ...View.decode(noBytes), clusterId: Buffer.from([this.cluster]) },
        })),
        session: (stream: ServerDuplexStream<SessionRequest, SessionResponse>) => {
          stream.on('data', (request: SessionRequest) => {
            this.seen.add('session');
            for (const { operation } of request.operations) {
              if (operation?.$case === 'get') this.keys.push(`${Buffer.from(operation.value.key)}`);
            }
            if (this.mood !== 'silent') stream.write(this.#answer(request));
          });
          stream.on('end', () => stream.end());
        },
      },
    );
    const port = await new Promise<number>((resolve) => {
      this.#server.bindAsync(this.address, ServerCredentials.createInsecure(), (_, at) =>
        resolve(at),
      );
    });
    this.address = `127.0.0.1:${port}`;
  }

  stop(): void {
    this.#server.forceShutdown();
  }

  #unary(name: string, answer: () => object | undefined) {
    return (call: ServerUnaryCall<unknown, object>, done: sendUnaryData<object>): void => {
      this.seen.add(name);
      if (call.metadata.get('authorization').length > 0) this.seen.add('token');
      const response = answer();
      done(response === undefined ? { code: 12 } : null, response);
    };
  }

  #list(): MemberListResponse | undefined {
    const member = Member.decode(noBytes);
    const members = this.listed?.map((at) => ({ ...member, clientURLs: [`http://${at}`] }));
    const header = { ...ResponseHeader.decode(noBytes), clusterId: `${this.cluster}` };
    return members && { header, members };
  }

  #answer({ operations }: SessionRequest): SessionResponse {
    const served = { ...Served.decode(noBytes), node: this.name };
    const get = { $case: 'get', value: { ...GetResponse.decode(noBytes), served } } as const;
    const token = { ...LoginResponse.decode(noBytes), token: 'secret' };
    const refusal = toOperationError(new KeychainError('NOT_PERMITTED', 'not here'));
    const read = this.mood === 'refuses' ? ({ $case: 'error', value: refusal } as const) : get;
    const results = operations.map(({ id, operation }) => ({
      id,
      result: operation?.$case === 'login' ? ({ $case: 'login', value: token } as const) : read,
    }));
    return { results, view: undefined };
  }
}

interface Scene {
  readonly given: FakeServer;
  readonly other: FakeServer;
  readonly client: KeychainClient;
  readonly clock: SkippingClock;
  /** The nodes that answer after the client has had time for every trial and member list. */
  later(): Promise<readonly string[]>;
}

/** The client is given one server, which lists the other. */
async function scene(t: Test, options: Partial<ConnectOptions> = {}): Promise<Scene> {
  const [given, other] = [new FakeServer('given', 1), new FakeServer('other', 1)];
  await Promise.all([given.start(), other.start()]);
  given.listed = [given.address, other.address];
  const clock = new SkippingClock();
  const client = connect({
    endpoints: [given.address],
    user: 'ann',
    timeoutMs: 60_000,
    clock,
    ...options,
  });
  t.teardown(() => {
    client.close();
    given.stop();
    other.stop();
  });
  const later = async (): Promise<readonly string[]> => {
    for (let round = 0; round < 2; round++) {
      clock.skippedMs += Math.max(discoveryMs, trialMsLongest);
      await readers(client);
    }
    return readers(client);
  };
  return { given, other, client, clock, later };
}

t.test('a client that reads seldom asks for no member list', async (t) => {
  const { given, client, clock } = await scene(t);
  for (let i = 0; i < 50; i++, clock.skippedMs += 1_000) await client.get('key');
  t.same([...given.seen], ['session']);
});

t.test('a client learns a server, keeps local reads from it, and forgets it', async (t) => {
  const { given, client, clock, later } = await scene(t);
  await readUntilAt(client, clock, ['given', 'other']);
  const nodes = new Set<string | undefined>();
  for (let i = 0; i < 50; i++, clock.skippedMs += 10) {
    nodes.add((await client.get('key', { local: true }))?.served?.node);
  }
  t.same([...nodes], ['given']);
  given.listed = [];
  t.same(await later(), ['given']);
});

for (const option of ['discover', 'spreadReads']) {
  t.test(`with ${option}: false a client learns nothing`, async (t) => {
    const { given, later } = await scene(t, { [option]: false });
    await later();
    t.same([...given.seen], ['session']);
  });
}

t.test('reads go on without a member list, and with addresses out of reach', async (t) => {
  const { given, later } = await scene(t);
  given.listed = undefined;
  t.same(await later(), ['given']);
  given.listed = [`127.0.0.1:${await freePorts(1)}`, '127.0.0.1:99999'];
  t.same(await later(), ['given']);
});

t.test('an address that passes to another cluster gets no read and no token', async (t) => {
  const { other, client, clock, later } = await scene(t);
  await readUntilAt(client, clock, ['other']);
  other.stop();
  other.cluster = 2;
  other.seen.clear();
  await other.start();
  t.same(await later(), ['given']);
  t.same([...other.seen], ['getMembers']);
});

t.test('a client drops its learned servers when its endpoint changes the cluster', async (t) => {
  const { given, client, clock, later } = await scene(t);
  await readUntilAt(client, clock, ['other']);
  given.cluster = 2;
  t.same(await later(), ['given']);
});

for (const mood of ['refuses', 'silent'] as const) {
  t.test(`no read fails at a learned server whose mood is "${mood}"`, async (t) => {
    const { other, client, clock } = await scene(t);
    await readUntilAt(client, clock, ['other']);
    other.mood = mood;
    other.keys.length = 0;
    // These reads have their own key, since some may reach the server after the client has given up on it.
    const reads = Array.from({ length: 500 }, () => client.get('burst'));
    const nodes = (await Promise.all(reads)).map((read) => read?.served?.node);
    t.same([...new Set(nodes)], ['given']);
    await readers(client);
    const later = other.keys.filter((key) => key !== 'burst');
    t.ok(later.length <= 1 + 200 / readsPerTrial, 'from then on it gets only trials');
  });
}

t.test('a client takes only addresses of its own scheme, of servers that are new', async (t) => {
  const members = [
    { clientURLs: ['https://balancer:443', 'https://a:7400'] },
    { clientURLs: ['https://127.0.0.1:7400'] },
    { clientURLs: ['http://b:7400', 'https://b:7401', 'https://unix:/b'] },
  ];
  t.same(newAddresses(members, ['balancer:443', 'localhost:7400'], true), ['b:7401']);
});
