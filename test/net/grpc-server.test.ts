import { once } from 'node:events';
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect,
  constants,
  type IncomingHttpHeaders,
} from 'node:http2';
import { gzipSync } from 'node:zlib';
import {
  ChannelCredentials,
  Metadata,
  Server,
  ServerCredentials,
  type ServiceError,
} from '@grpc/grpc-js';
import t from 'tap';
import { endOfResumable } from '../../src/api/etcd/errors.js';
import { systemClock } from '../../src/base/clock.js';
import { KeychainError } from '../../src/base/errors.js';
import {
  keyBytesMaxDefault,
  messageBytesMax,
  valueBytesMaxDefault,
} from '../../src/base/limits.js';
import {
  GetRequest,
  GetResponse,
  KVClient,
  type KVServer,
  KVService,
  type Operation,
  type OperationResult,
  PutRequest,
} from '../../src/gen/keychaindb/v1/kv.js';
import { fromServiceError } from '../../src/net/grpc/errors.js';
import { EncodedMessage, stream, unary } from '../../src/rpc/method.js';
import { type Executor, operationMethods } from '../../src/rpc/operations.js';
import { RequestMemory, silentSecondsMax } from '../../src/rpc/request-memory.js';
import { ResponseMemory } from '../../src/rpc/response-budget.js';
import { errorResult } from '../../src/rpc/streams/operation-error.js';
import { formatTraceparent } from '../../src/rpc/streams/trace-context.js';
import { hangUp } from '../../tools/lab/base/hang-up.js';
import { listenWith } from '../../tools/lab/base/listener.js';
import { serveBidi } from '../support/grpc-js.js';
import { kvCalls } from '../support/kv-calls.js';
import { ManualClock } from '../support/manual-clock.js';
import { keyOf } from '../support/operations.js';

type Tap = Pick<typeof t, 'teardown'>;

const served = { node: 'node-2', epoch: 3, watermark: 41, askedTail: true, chainId: 1 };
const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01';
const path = KVService.get.path;
/** For calls that wait behind many megabytes: a busy machine needs more than the default of 5 s. */
const patient = { 'grpc-timeout': '60S' };

/** Answers by what is asked for; remembers what arrived. */
class FakeKv implements Executor {
  readonly operations: Operation[] = [];
  /** Called for every operation, before it is answered. */
  arrived: () => void = () => undefined;
  /** Answers wait for this promise. */
  gate: Promise<void> = Promise.resolve();
  /** A value of another size than the usual one. */
  value: Uint8Array = Buffer.from('value');

  execute(operation: Operation): Promise<OperationResult> {
    this.operations.push(operation);
    this.arrived();
    const key = keyOf(operation).toString();
    if (key === 'starting') throw new KeychainError('NOT_SERVING', 'node-2 is starting');
    return this.#answer(operation, key);
  }

  async #answer(operation: Operation, key: string): Promise<OperationResult> {
    await this.gate;
    const asked = operation.operation;
    if (key === 'absent') {
      const error = new KeychainError('KEY_NOT_FOUND', 'no key “ä” 100 %', {
        key: 'ä',
        limit: '1',
      });
      return errorResult(operation.id, error);
    }
    if (key === 'fault') throw new Error('a bug');
    if (key === 'strange') return { id: 0, result: undefined };
    const { valueBytesMax = Number.POSITIVE_INFINITY } = operation;
    if (asked?.$case === 'get' && this.value.byteLength > valueBytesMax) {
      return { id: 0, withheldBytes: this.value.byteLength, result: undefined };
    }
    const numbers = { revision: 40, createRevision: 2, version: 3 };
    switch (asked?.$case) {
      case 'put':
        return { id: 0, result: { $case: 'put', value: { revision: 42, served } } };
      case 'delete':
        return {
          id: 0,
          result: { $case: 'delete', value: { revision: 43, existed: true, served } },
        };
      default:
        return {
          id: 0,
          result: { $case: 'get', value: { value: this.value, ...numbers, served } },
        };
    }
  }
}

interface Served {
  readonly kv: FakeKv;
  readonly listener: { readonly address: string; close(): Promise<void> };
  readonly arriving: RequestMemory;
}

/** @param arrivingBytesMax bytes of requests that may be incomplete */
async function start(t: Tap, how: 'ours' | 'grpc-js', arrivingBytesMax?: number): Promise<Served> {
  const arriving = new RequestMemory(new ManualClock(), arrivingBytesMax);
  const kv = new FakeKv();
  const implementation: KVServer = {
    ...kvCalls(kv),
    session: serveBidi(() => ({ message: () => undefined, closed: () => undefined })),
    watch: serveBidi(() => ({ message: () => undefined, closed: () => undefined })),
  };
  if (how === 'grpc-js') return { kv, arriving, listener: await startGrpcJs(t, implementation) };
  const limits = { keyBytesMax: keyBytesMaxDefault, valueBytesMax: valueBytesMaxDefault };
  const session = stream(KVService.session, () => ({
    message: () => undefined,
    closed: () => undefined,
  }));
  const memory = { requests: arriving, responses: new ResponseMemory(systemClock) };
  const listener = await listenWith([...operationMethods(kv, limits), session], { memory });
  listener.serving(true);
  t.teardown(() => listener.close());
  return { kv, listener, arriving };
}

/** The reference. */
async function startGrpcJs(t: Tap, implementation: KVServer): Promise<Served['listener']> {
  const server = new Server({
    'grpc.max_receive_message_length': messageBytesMax,
    'grpc.max_send_message_length': messageBytesMax,
  });
  server.addService(KVService, implementation);
  const port = await new Promise<number>((resolve, reject) => {
    server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, bound) =>
      error === null ? resolve(bound) : reject(error),
    );
  });
  const close = async (): Promise<void> => server.forceShutdown();
  t.teardown(close);
  return { address: `127.0.0.1:${port}`, close };
}

function frame(message: Uint8Array, flag = 0): Buffer {
  const head = Buffer.from([flag, 0, 0, 0, 0]);
  head.writeUInt32BE(message.byteLength, 1);
  return Buffer.concat([head, message]);
}

function getOf(key: string): Buffer {
  return frame(GetRequest.encode({ key: Buffer.from(key), node: '' }).finish());
}

interface Answer {
  readonly headers: IncomingHttpHeaders;
  readonly trailers: IncomingHttpHeaders;
  readonly body: Buffer;
}

interface Asked {
  readonly headers?: Readonly<Record<string, string | undefined>>;
  readonly body?: readonly Buffer[];
}

function dial(t: Tap, { listener }: Pick<Served, 'listener'>): ClientHttp2Session {
  const session = connect(`http://${listener.address}`);
  session.on('error', () => undefined);
  t.teardown(() => hangUp(session));
  return session;
}

function open(
  session: ClientHttp2Session,
  headers: Asked['headers'] = {},
  endStream = false,
): ClientHttp2Stream {
  return session.request(
    {
      ':method': 'POST',
      ':path': path,
      'content-type': 'application/grpc',
      te: 'trailers',
      ...headers,
    },
    { endStream },
  );
}

async function ask(session: ClientHttp2Session, { headers, body = [] }: Asked): Promise<Answer> {
  const stream = open(session, headers, body.length === 0);
  const chunks: Buffer[] = [];
  let answered: IncomingHttpHeaders = {};
  let trailers: IncomingHttpHeaders = {};
  stream.on('response', (given) => {
    answered = given;
  });
  stream.on('trailers', (given) => {
    trailers = given;
  });
  stream.on('data', (chunk: Buffer) => chunks.push(chunk));
  stream.on('error', () => undefined);
  const closed = closing(stream);
  for (const chunk of body) {
    await new Promise((written) => stream.write(chunk, written));
  }
  if (body.length > 0) stream.end();
  await closed;
  return { headers: answered, trailers, body: Buffer.concat(chunks) };
}

/** Call this before the action that may close the stream. */
function closing(stream: ClientHttp2Stream): Promise<void> {
  return new Promise((resolve) => stream.once('close', resolve));
}

/** The answer as a client sees it. */
function told({ headers, trailers, body }: Answer): object {
  const all = { ...headers, ...trailers };
  return {
    status: headers[':status'],
    type: headers['content-type'],
    code: String(all['grpc-status']),
    // The text of OK says nothing, and may be missing.
    message: String(all['grpc-status']) === '0' ? '' : decodeURI(String(all['grpc-message'])),
    details: all['grpc-status-details-bin'],
    first: headers['x-keychaindb-trace-id'],
    last: trailers['x-keychaindb-trace-id'],
    isTrailersOnly: headers['grpc-status'] !== undefined,
    body: body.toString('hex'),
  };
}

const get = getOf('key');
const tooLarge = Buffer.from([0, 0xff, 0, 0, 0, 1, 2]);
const calls: Readonly<Record<string, Asked>> = {
  'a call': { body: [get] },
  'the other content type': { headers: { 'content-type': 'application/grpc+proto' }, body: [get] },
  'a content type with a suffix': {
    headers: { 'content-type': 'application/grpc;x=1' },
    body: [get],
  },
  'no content type of gRPC': { headers: { 'content-type': 'application/json' }, body: [get] },
  'a body byte by byte': { body: [...get].map((byte) => Buffer.from([byte])) },
  'a call without te': { headers: { te: undefined }, body: [get] },
  'two messages at once': { body: [Buffer.concat([get, get])] },
  'two messages one after the other': { body: [get, get] },
  'a message and a part of one': { body: [Buffer.concat([get, get.subarray(0, 7)])] },
  'a message and the head of one too large': { body: [Buffer.concat([get, tooLarge])] },
  'no body': {},
  'an empty message': { body: [frame(new Uint8Array(0))] },
  'half a message': { body: [get.subarray(0, 7)] },
  'half a head': { body: [get.subarray(0, 3)] },
  'a message too large': { body: [tooLarge] },
  'an absent key': { body: [getOf('absent')] },
  'a node that starts': { body: [getOf('starting')] },
  'a fault': { body: [getOf('fault')] },
  'an answer without a result': { body: [getOf('strange')] },
  'a message marked compressed without an encoding': {
    body: [frame(get.subarray(5), 1)],
  },
  'a compressed message': {
    headers: { 'grpc-encoding': 'gzip' },
    body: [frame(gzipSync(get.subarray(5)), 1)],
  },
  'an unknown encoding': { headers: { 'grpc-encoding': 'zip' }, body: [frame(get, 1)] },
  'encoding identity': { headers: { 'grpc-encoding': 'identity' }, body: [get] },
  'an unknown method': { headers: { ':path': '/keychaindb.v1.KV/Take' }, body: [get] },
  'a traced call': { headers: { traceparent, 'x-keychaindb-trace': '1' }, body: [get] },
  'a traced failure': {
    headers: { traceparent, 'x-keychaindb-trace': '1' },
    body: [getOf('absent')],
  },
  'a malformed trace': { headers: { traceparent: 'x' }, body: [get] },
  'a timeout in seconds': { headers: { 'grpc-timeout': '5S' }, body: [get] },
  'a timeout that is none': { headers: { 'grpc-timeout': 'soon' }, body: [get] },
  'a timeout of an unknown unit': { headers: { 'grpc-timeout': '5x' }, body: [get] },
};

t.test('a client is told what grpc-js would tell it', async (t) => {
  const plain = await start(t, 'grpc-js');
  const reference = dial(t, plain);
  const theirs = new Map<string, object>();
  for (const [name, call] of Object.entries(calls)) {
    theirs.set(name, told(await ask(reference, call)));
  }
  const served = await start(t, 'ours');
  const session = dial(t, served);
  for (const [name, call] of Object.entries(calls)) {
    t.same(told(await ask(session, call)), theirs.get(name), name);
  }
  const seen = ({ kv }: Served) => kv.operations.map(({ trace, operation }) => [trace, operation]);
  t.same(seen(served), seen(plain), 'and the same operations arrived');
});

t.test('bytes that are no message are refused as an invalid argument', async (t) => {
  const answer = await ask(dial(t, await start(t, 'ours')), {
    body: [frame(Buffer.from([0x0a, 0x7f, 1]))],
  });
  t.match(told(answer), { code: /^3$/, message: /cannot be decoded/ });
});

t.test('a method chooses the status of a stream that the server cannot take', async (t) => {
  const refusing = stream(KVService.session, () => {
    throw new KeychainError('OVERLOADED', 'no memory for a stream');
  });
  const listener = await listenWith([{ ...refusing, errorOf: endOfResumable }]);
  listener.serving(true);
  t.teardown(() => listener.close());
  const answer = await ask(dial(t, { listener }), { headers: { ':path': KVService.session.path } });
  t.match(
    { ...answer.headers, ...answer.trailers },
    { 'grpc-status': /^14$/, 'grpc-message': /memory/ },
  );
});

t.test('the deadline is what grpc-timeout leaves', async (t) => {
  const ours = await start(t, 'ours');
  const session = dial(t, ours);
  for (const timeout of ['2H', '90M', '5S', '4000m', '3000000u', '99999999n']) {
    await ask(session, { headers: { 'grpc-timeout': timeout }, body: [get] });
  }
  await ask(session, { body: [get] });
  // The answer leaves a little early, and no operation takes more than a minute.
  const longest = [60_000, 60_000, 4_750, 3_750, 2_750, 80, 5_000];
  const given = ours.kv.operations.map(({ timeoutMs }) => timeoutMs);
  t.equal(given.length, longest.length);
  given.forEach((ms, index) => {
    const most = longest[index] ?? 0;
    t.ok(ms <= most && ms > most - 2_000, `${ms} of ${most} ms`);
  });
});

t.test('a call that isn’t answered in time ends at its deadline', async (t) => {
  const ours = await start(t, 'ours');
  const session = dial(t, ours);
  ours.kv.gate = new Promise(() => undefined);
  for (const timeout of ['20m', '0S', '1u']) {
    const { headers } = await ask(session, { headers: { 'grpc-timeout': timeout }, body: [get] });
    t.match(headers, { 'grpc-status': '4', 'grpc-message': 'Deadline exceeded' }, timeout);
  }
  const unfinished = open(session, { 'grpc-timeout': '20m' });
  unfinished.write(get.subarray(0, 7));
  const [headers] = (await once(unfinished, 'response')) as [IncomingHttpHeaders];
  t.equal(headers['grpc-status'], '4', 'a request that doesn’t come to its end too');
  unfinished.close();
});

t.test('a call that its client cancels is answered to nobody', async (t) => {
  const ours = await start(t, 'ours');
  const session = dial(t, ours);
  const { promise: gate, release } = gated();
  ours.kv.gate = gate;
  const arrived = new Promise<void>((resolve) => {
    ours.kv.arrived = resolve;
  });
  const timers = (): number =>
    process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length;
  const before = timers();
  const stream = open(session, { 'grpc-timeout': '1M' });
  stream.on('error', () => undefined);
  stream.end(get);
  await arrived;
  stream.close(8);
  await closing(stream);
  const halfway = open(session, {});
  halfway.on('error', () => undefined);
  halfway.write(get.subarray(0, 7));
  halfway.close(8);
  await closing(halfway);
  release();
  const next = await ask(session, { body: [get] });
  t.equal(next.trailers['grpc-status'], '0', 'the connection goes on');
  t.ok(timers() <= before, 'nothing waits for its deadline any more');
  t.equal(ours.kv.operations.length, 2, 'what was cut off halfway did not run');
});

t.test('a server that closes finishes the calls that it took', async (t) => {
  const ours = await start(t, 'ours');
  const session = dial(t, ours);
  const { promise: gate, release } = gated();
  ours.kv.gate = gate;
  const arrived = new Promise<void>((resolve) => {
    ours.kv.arrived = resolve;
  });
  const asked = ask(session, { body: [get] });
  await arrived;
  const closed = ours.listener.close();
  await once(session, 'goaway');
  release();
  t.equal((await asked).trailers['grpc-status'], '0');
  await closed;
});

t.test('a client of grpc-js sees no difference', async (t) => {
  const ours = await start(t, 'ours');
  const client = new KVClient(ours.listener.address, ChannelCredentials.createInsecure(), {
    'grpc.max_receive_message_length': messageBytesMax,
  });
  t.teardown(() => client.close());
  const key = Buffer.from('key');
  const value = Buffer.alloc(1 << 20, 'v');
  const put = await new Promise((resolve, reject) => {
    client.put({ key, value, request: undefined }, (error, response) =>
      error === null ? resolve(response) : reject(error),
    );
  });
  t.same(put, { revision: 42, served });
  const arrived = ours.kv.operations[0]?.operation?.value;
  t.ok(arrived !== undefined && 'value' in arrived && value.equals(arrived.value));
  ours.kv.value = value;
  const metadata = new Metadata();
  metadata.set('traceparent', traceparent);
  metadata.set('x-keychaindb-trace', '1');
  const got = await new Promise<GetResponse>((resolve, reject) => {
    const call = client.get(
      { key, node: '' },
      metadata,
      { deadline: Date.now() + 10_000 },
      (error, r) => (error === null ? resolve(r) : reject(error)),
    );
    call.on('metadata', (given: Metadata) => {
      t.same(given.get('x-keychaindb-trace-id'), [traceparent.slice(3, 35)]);
    });
  });
  t.ok(value.equals(got.value));
  t.equal(formatTraceparent(ours.kv.operations[1]?.trace ?? key), traceparent);
  const deleted = await new Promise((resolve, reject) => {
    client.delete({ key, request: undefined }, (error, response) =>
      error === null ? resolve(response) : reject(error),
    );
  });
  t.same(deleted, { revision: 43, existed: true, served });
  const failure = await new Promise<ServiceError | null>((resolve) => {
    client.get({ key: Buffer.from('absent'), node: '' }, (error) => resolve(error));
  });
  t.match(failure === null ? undefined : fromServiceError(failure), {
    reason: 'KEY_NOT_FOUND',
    message: 'no key “ä” 100 %',
    metadata: { key: 'ä', limit: '1' },
  });
});

t.test('an answer larger than a message may be is refused as grpc-js does', async (t) => {
  const answers: object[] = [];
  for (const how of ['ours', 'grpc-js'] as const) {
    const server = await start(t, how);
    server.kv.value = new Uint8Array(messageBytesMax);
    const answer = await ask(dial(t, server), { body: [get] });
    t.match(answer.headers, { 'grpc-status': '8' }, how);
    answers.push({ ...told(answer), message: undefined });
    server.kv.value = Buffer.from('small');
    const next = await ask(dial(t, server), { body: [get] });
    t.equal(GetResponse.decode(next.body.subarray(5)).value.toString(), server.kv.value.toString());
  }
  t.same(answers[0], answers[1]);
});

t.test('a message that can hold no valid operation is refused by its length', async (t) => {
  const served = await start(t, 'ours');
  const session = dial(t, served);
  const reasonOf = async (path: string, message: Uint8Array): Promise<string> => {
    const stream = open(session, { ':path': path });
    stream.on('error', () => undefined);
    // The client never ends this request.
    stream.write(frame(message).subarray(0, 16 << 10));
    const [headers] = (await once(stream, 'response')) as [IncomingHttpHeaders];
    await closing(stream);
    return `${headers['grpc-status']} ${decodeURI(String(headers['grpc-message']))}`;
  };
  const key = Buffer.from('k');
  const request = undefined;
  const long = Buffer.alloc(2 << 20);
  const put = (of: { readonly key: Buffer; readonly value: Buffer }): Uint8Array =>
    PutRequest.encode({ ...of, request }).finish();
  t.match(
    await reasonOf(KVService.put.path, put({ key, value: long })),
    /^3 the value has 2097152 bytes and the limit is 1572864: raise --value-bytes-max/,
  );
  t.match(
    await reasonOf(KVService.put.path, put({ key: long, value: key })),
    /^3 the key has 2097152 bytes and the limit is 4096/,
  );
  t.match(
    await reasonOf(path, GetRequest.encode({ key: long, node: '' }).finish()),
    /^3 the key has 2097152 bytes/,
  );
  t.equal(served.kv.operations.length, 0);
});

t.test('bodies that never end hold no more than the bound of the process', async (t) => {
  const limit = 4 << 20;
  const served = await start(t, 'ours', limit);
  const { arriving } = served;
  const half = frame(Buffer.alloc(1 << 20)).subarray(0, 1 << 19);
  const paths = {
    'a call past grpc-js': { ':path': KVService.put.path },
    'a compressed call': { ':path': KVService.put.path, 'grpc-encoding': 'gzip' },
    'a stream of messages': { ':path': KVService.session.path },
  };
  for (const [name, headers] of Object.entries(paths)) {
    const session = dial(t, served);
    const streams = Array.from({ length: 12 }, () => {
      const stream = open(session, headers);
      stream.on('error', () => undefined);
      stream.write(half);
      return stream;
    });
    const refusal = new Promise<IncomingHttpHeaders>((resolve) => {
      const told = (given: IncomingHttpHeaders): void => {
        if (given['grpc-status'] !== undefined) resolve(given);
      };
      for (const stream of streams) stream.resume().on('response', told).on('trailers', told);
    });
    while (arriving.bytes < half.length) await new Promise(setImmediate);
    const other = await ask(session, { body: [get] });
    t.equal(other.trailers['grpc-status'], '0', 'a short call on the same connection is served');
    t.ok(arriving.bytes <= limit / 2, `${name}: all but the first wait`);
    for (let second = 0; second <= silentSecondsMax; second += 1) arriving.tick();
    t.match(
      await refusal,
      { 'grpc-status': '4', 'grpc-message': /no byte of it has arrived/ },
      name,
    );
    void hangUp(session);
    while (arriving.bytes > 0) await new Promise(setImmediate);
  }
});

function gated(): { readonly promise: Promise<void>; readonly release: () => void } {
  let release = (): void => undefined;
  const promise = new Promise<void>((resolve) => {
    release = resolve;
  });
  return { promise, release: () => release() };
}

t.test(
  'large values that nobody fetches are not held, and all are answered in the end',
  async (t) => {
    const served = await start(t, 'ours');
    served.kv.value = Buffer.alloc(1 << 20);
    const session = dial(t, served);
    const streams = Array.from({ length: 150 }, () => {
      const stream = open(session, patient);
      stream.on('error', () => undefined);
      stream.end(getOf('k'));
      return stream;
    });
    const closings = streams.map(closing);
    const heads = streams.map((stream) => once(stream, 'response'));
    let answered = 0;
    for (const head of heads) void head.then(() => (answered += 1));
    await Promise.all(heads.slice(0, 16));
    while (served.kv.operations.length < 150) await new Promise(setImmediate);
    t.equal(answered, 16, 'as many as fit into 16 MiB: none of them is read');
    for (const stream of streams.slice(100)) stream.close();
    await Promise.all(closings.slice(100));
    const bytes = await Promise.all(
      streams.slice(0, 100).map(async (stream, at) => {
        let count = 0;
        stream.on('data', (chunk: Buffer) => {
          count += chunk.byteLength;
        });
        await closings[at];
        return count;
      }),
    );
    t.ok(
      bytes.every((count) => count > 1 << 20),
      'those that wait on are answered when there is room',
    );
    t.ok(served.kv.operations.length > 150, 'asked for again: their values were not kept');
  },
);

t.test('a call that gives up while it waits for room lets the others in', async (t) => {
  const served = await start(t, 'ours');
  served.kv.value = Buffer.alloc(4 << 20);
  const session = dial(t, served);
  const ask = (headers = patient): ClientHttp2Stream => {
    const stream = open(session, headers);
    stream.on('error', () => undefined);
    stream.end(getOf('k'));
    return stream;
  };
  const first = Array.from({ length: 4 }, () => ask());
  await Promise.all(first.map((stream) => once(stream, 'response')));
  const late = Array.from({ length: 5 }, () => ask({ 'grpc-timeout': '20m' }));
  const told = await Promise.all(late.map((stream) => once(stream, 'response')));
  t.same(
    told.map(([headers]) => headers['grpc-status']),
    ['4', '4', '4', '4', '4'],
    'DEADLINE_EXCEEDED',
  );
  const last = ask();
  for (const stream of [...first, last]) stream.resume();
  await Promise.all([...first, last].map(closing));
  t.pass('all are answered');
});

t.test('a long answer is reset when its client takes no byte for a minute', async (t) => {
  const minutes: (() => void)[] = [];
  const real = setTimeout;
  const noting = (then: () => void, milliseconds: number, ...rest: []): NodeJS.Timeout => {
    if (milliseconds === 60_000) minutes.push(then);
    return real(then, milliseconds, ...rest);
  };
  t.intercept(globalThis, 'setTimeout', { value: noting });
  async function* parts(): AsyncIterable<Uint8Array> {
    for (let i = 0; i < 8; i += 1) yield Buffer.alloc(1 << 20);
  }
  const listener = await listenWith([
    unary(KVService.get, async () => new EncodedMessage(8 << 20, parts())),
  ]);
  t.teardown(() => listener.close());
  const call = open(dial(t, { listener })).on('error', () => undefined);
  await once(call.end(get), 'response');
  for (const passed of minutes) passed();
  await new Promise((closed) => call.resume().on('close', closed));
  t.equal(call.rstCode, constants.NGHTTP2_INTERNAL_ERROR);
});

for (const isCut of [false, true]) {
  const what = isCut ? 'the end of its stream' : 'the next message';
  t.test(`${what} does not come between the pieces of a message`, async (t) => {
    const definition = {
      ...KVService.get,
      responseStream: true,
      responseSerialize: (bytes: Buffer | EncodedMessage) => bytes as Buffer,
      responseDeserialize: (bytes: Buffer): Buffer | EncodedMessage => bytes,
    };
    const method = stream(definition, (_, channel) => {
      async function* parts(): AsyncIterable<Uint8Array> {
        yield Buffer.from('a');
        channel.send(Buffer.from('c'));
        if (isCut) channel.close('shutting down');
        yield Buffer.from('b');
      }
      const message = (): void => {
        channel.send(new EncodedMessage(2, parts()));
        void channel.drained().then(() => channel.close('all is sent'));
      };
      return { message, closed: () => undefined };
    });
    const listener = await listenWith([method]);
    t.teardown(() => listener.close());
    const call = open(dial(t, { listener })).on('error', () => undefined);
    let received = '';
    call.end(get).on('data', (part: Buffer) => {
      received += part.toString('latin1');
    });
    await closing(call);
    t.equal(call.rstCode, isCut ? constants.NGHTTP2_INTERNAL_ERROR : 0);
    if (isCut) t.notMatch(received, /[bc]/);
    else t.equal(received, '\0\0\0\0\x02ab\0\0\0\0\x01c');
  });
}
