/* The greedy clients of the load in greedy.ts. They speak etcd's API over plain HTTP/2 and decode no answer, so that they cost little CPU. */
import { randomBytes } from 'node:crypto';
import { type ClientHttp2Session, type ClientHttp2Stream, connect } from 'node:http2';
import { createConnection } from 'node:net';
import { hangUp } from '../../base/hang-up.js';
import { type Fields, methodNamed } from '../../etcd-api/client.js';
import { passwords } from '../../etcd-api/snapshots.js';

export const smallKeys = 30_000;

export function prefix(text: string): Fields {
  return { key: Buffer.from(text), range_end: Buffer.from(`${text.slice(0, -1)}0`) };
}

function frameOf(name: string, request: Fields): Buffer {
  const message = methodNamed(name).serialize(request);
  const head = Buffer.alloc(5);
  head.writeUInt32BE(message.length, 1);
  return Buffer.concat([head, message]);
}

/** The connections of greedy clients to one server. */
export class Crowd {
  /** Calls that the server has answered without an error. */
  answered = 0;
  /** Sent with each call; '': none. */
  token = '';
  readonly #address: string;
  readonly #ownHost: string;
  readonly #sessions: ClientHttp2Session[] = [];
  #isOver = false;

  constructor(address: string, ownHost: string) {
    this.#address = address;
    this.#ownHost = ownHost;
  }

  connect(): ClientHttp2Session {
    const [host = '', port] = this.#address.split(':');
    const session = connect(`http://${this.#address}`, {
      maxSessionMemory: 1_000,
      settings: { initialWindowSize: 1 << 20 },
      createConnection: () =>
        createConnection({ host, port: Number(port), localAddress: this.#ownHost, noDelay: true }),
    });
    this.#sessions.push(session.on('error', () => undefined));
    return session;
  }

  open(session: ClientHttp2Session, name: string): ClientHttp2Stream {
    const headers = { ':method': 'POST', 'content-type': 'application/grpc', te: 'trailers' };
    const { token } = this;
    return session
      .request({ ...headers, ...(token && { token }), ':path': methodNamed(name).path })
      .on('error', () => undefined)
      .on('trailers', (trailers) => {
        if (trailers['grpc-status'] === '0') this.answered += 1;
      });
  }

  call(session: ClientHttp2Session, name: string, request: Fields | Buffer): Promise<void> {
    if (session.destroyed) return Promise.resolve();
    const frame = request instanceof Buffer ? request : frameOf(name, request as Fields);
    return new Promise((done) => this.open(session, name).on('close', done).end(frame).resume());
  }

  /** Repeats some work, `each` times at once on each of these connections. */
  repeat(
    connections: number,
    each: number,
    work: (session: ClientHttp2Session, lane: number) => Promise<unknown>,
  ): void {
    for (let at = 0; at < connections; at += 1) {
      const session = this.connect();
      const loop = async (lane: number): Promise<void> => {
        while (!this.#isOver && !session.destroyed) await work(session, lane);
      };
      session.once('remoteSettings', () => {
        for (let lane = 0; lane < each; lane += 1) void loop(at * each + lane);
      });
    }
  }

  flood(connections: number, each: number, name: string, request: Fields): void {
    const frame = frameOf(name, request);
    this.repeat(connections, each, (session) => this.call(session, name, frame));
  }

  /** Each watch has a connection of its own. A stalled one reads nothing. */
  watch(count: number, keys: Fields, isStalled = false): void {
    for (let at = 0; at < count; at += 1) {
      const stream = this.open(this.connect(), 'Watch');
      stream.write(frameOf('Watch', { create_request: { ...keys, prev_kv: true } }));
      if (!isStalled) stream.resume();
    }
  }

  close(): void {
    this.#isOver = true;
    for (const session of this.#sessions) void hangUp(session);
  }
}

const put = (key: string, bytes: number): Fields => ({
  key: Buffer.from(key),
  value: randomBytes(bytes),
});

/** The store has `smallKeys` keys under small/. For `logins` it has users, too. */
export const greedyKinds = {
  lists: (crowd) => crowd.flood(8, 8, 'Range', prefix('small/')),
  sorts: (crowd) => {
    const order = { sort_target: 'VALUE', sort_order: 'DESCEND', limit: 5 };
    crowd.flood(32, 1, 'Range', { ...prefix('small/'), ...order });
  },
  puts: (crowd) => crowd.flood(2, 4_000, 'Put', put('job/one', 100)),
  'large values': (crowd) => {
    crowd.flood(8, 4, 'Put', put('large/one', 1 << 20));
    crowd.flood(8, 16, 'Range', { key: Buffer.from('large/one') });
  },
  watchers: (crowd) => {
    crowd.watch(20, prefix('watched/'));
    crowd.watch(300, prefix('watched/'), true);
    crowd.flood(1, 1, 'Put', put('watched/one', 1 << 19));
  },
  deletions: (crowd) => {
    const value = randomBytes(100_000);
    crowd.watch(3, prefix('events/'));
    crowd.repeat(1, 1, async (session) => {
      for (let first = 0; first < 600; first += 10) {
        const keys = Array.from({ length: 10 }, (_, at) => Buffer.from(`events/${first + at}`));
        const success = keys.map((key) => ({ request_put: { key, value } }));
        await crowd.call(session, 'Txn', { success });
      }
      await crowd.call(session, 'DeleteRange', prefix('events/'));
    });
  },
  locks: (crowd) =>
    crowd.repeat(10, 150, async (session, lane) => {
      await crowd.call(session, 'LeaseGrant', { ID: 1_000 + lane, TTL: 600 });
      await crowd.call(session, 'Lock', { name: Buffer.from('lock'), lease: 1_000 + lane });
    }),
  logins: (crowd) => {
    crowd.flood(100, 2, 'Authenticate', { name: 'app', password: passwords.app });
    crowd.flood(4, 1, 'Authenticate', { name: 'root', password: 'outdated' });
  },
  transactions: (crowd) => {
    const compare = [{ ...prefix('small/'), target: 'VERSION', result: 'GREATER', version: 0 }];
    crowd.flood(1, 1_000, 'Txn', { compare, success: [{ request_put: put('seen', 10) }] });
  },
} as const satisfies Record<string, (crowd: Crowd) => void>;

export type GreedyKind = keyof typeof greedyKinds;
