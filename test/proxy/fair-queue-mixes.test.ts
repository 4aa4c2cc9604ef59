/*
 * Each rule of the fair queue has a mix of ordinary clients here that fails without it. A greedy client keeps many requests under way,
 * and a light one sends one at a time. The chain is a model: one thread that works in order, behind a round trip.
 */
import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import type { ProcessUsage } from '../../src/base/process-usage.js';
import {
  CompactRequest,
  GetRequest,
  type OperationResult,
  RangeRequest,
  RangeResponse,
} from '../../src/gen/keychaindb/v1/kv.js';
import { askedOf } from '../../src/model/operations/lookup.js';
import type { Asked } from '../../src/model/operations/operation.js';
import { FairQueue } from '../../src/proxy/fair-queue.js';
import type { Account } from '../../src/rpc/account.js';
import { newConnection } from '../support/connections.js';
import { ManualClock } from '../support/manual-clock.js';

const delayMsMax = 500;
const stepMs = 5;
const mixMs = 3_000;

interface Request {
  readonly operation: Asked;
  /** Of the chain's thread. */
  readonly workMs: number;
  readonly result?: OperationResult['result'];
}

const key = Buffer.from('k');
const putOf = (bytes: number): Asked =>
  askedOf('put', { key, value: Buffer.alloc(bytes), request: undefined });
const range = askedOf('range', RangeRequest.decode(noBytes));
const put: Request = { operation: putOf(100), workMs: 0.3 };
const largePut: Request = { operation: putOf(100_000), workMs: 10 };
const get: Request = { operation: askedOf('get', GetRequest.decode(noBytes)), workMs: 0.3 };
const list: Request = { operation: range, workMs: 20 };
const page: Request = { operation: range, workMs: 1 };
const shortList: Request = {
  ...page,
  result: { $case: 'range', value: RangeResponse.decode(noBytes) },
};
const keepAlive: Request = { operation: askedOf('keepLeaseAlive', { id: '1' }), workMs: 0.1 };
const compaction: Request = {
  operation: askedOf('compact', CompactRequest.decode(noBytes)),
  workMs: 1,
};

interface Mix {
  readonly greedy: Request;
  readonly underWay: number;
  readonly light: Request;
  /** Both are parts of one program. */
  readonly sharesConnection?: true;
  readonly roundTripMs?: number;
  /** Of the greedy client; by default one. */
  readonly connections?: number;
  readonly usage?: ProcessUsage;
}

const mixes: Readonly<Record<string, Mix>> = {
  'the least used time goes next: one page beside long lists': {
    greedy: list,
    underWay: 64,
    light: page,
  },
  'a lone cheap request passes: a put beside a batch job, on a chain across continents': {
    greedy: { ...put, workMs: 0.01 },
    underWay: 4_000,
    light: put,
    roundTripMs: 350,
  },
  'a short range passes: one beside many sorts, on a busy server with little memory': {
    greedy: { ...list, workMs: 5 },
    underWay: 1,
    connections: 32,
    light: shortList,
    roundTripMs: 100,
    usage: { heldBytes: () => 90, limitBytes: 100 } as ProcessUsage,
  },
  'costly reads have a small window: a get beside lists': {
    greedy: list,
    underWay: 64,
    light: get,
  },
  'costly writes have a small window: a put beside large values': {
    greedy: largePut,
    underWay: 100,
    light: put,
  },
  'keepalives have a lane: a program renews its lease during its bulk read': {
    greedy: get,
    underWay: 4_000,
    light: keepAlive,
    sharesConnection: true,
  },
  'gets have a lane: a program reads during its batch job': {
    greedy: put,
    underWay: 4_000,
    light: get,
    sharesConnection: true,
  },
  'costly reads have a lane: a program lists during its upload': {
    greedy: largePut,
    underWay: 100,
    light: page,
    sharesConnection: true,
  },
  'operators do not wait: a program compacts during its batch job': {
    greedy: put,
    underWay: 4_000,
    light: compaction,
    sharesConnection: true,
  },
};

/** The longest delay of the light client, and the errors of both. */
async function run(mix: Mix): Promise<{ delayMs: number; errors: readonly string[] }> {
  const clock = new ManualClock();
  const queue = new FairQueue({ clock, usage: mix.usage, isStalled: () => false });
  const inChain: { readonly endsAt: number; end(): void }[] = [];
  const errors: string[] = [];
  let busyUntil = 0;
  const send = async (account: Account, request: Request): Promise<void> => {
    const execute = (): Promise<OperationResult> =>
      new Promise((resolve) => {
        busyUntil = Math.max(busyUntil, clock.monotonic()) + request.workMs;
        const endsAt = busyUntil + (mix.roundTripMs ?? 1);
        inChain.push({ endsAt, end: () => resolve({ id: 0, result: request.result }) });
      });
    const asked = { id: 0, timeoutMs: 5_000, trace: noBytes, operation: request.operation };
    const { result } = await queue.execute(account, asked, execute);
    if (result?.$case === 'error') errors.push(result.value.reason);
  };
  const crowd = Array.from({ length: mix.connections ?? 1 }, () => ({
    account: newConnection().account,
    underWay: 0,
  }));
  const light = (mix.sharesConnection && crowd[0]?.account) || newConnection().account;
  let sentAt: number | undefined;
  let delayMs = 0;
  for (let now = 0; now < mixMs; now += stepMs) {
    // The light client has its first answer before the load begins.
    for (const each of now < 400 ? [] : crowd) {
      for (; each.underWay < mix.underWay; each.underWay += 1)
        void send(each.account, mix.greedy).then(() => (each.underWay -= 1));
    }
    if (sentAt !== undefined) delayMs = Math.max(delayMs, now - sentAt);
    else if (now % 100 === 0) {
      sentAt = now;
      void send(light, mix.light).then(() => (sentAt = undefined));
    }
    while (inChain[0] !== undefined && inChain[0].endsAt <= now) inChain.shift()?.end();
    await clock.pass(stepMs);
  }
  return { delayMs, errors };
}

for (const [name, mix] of Object.entries(mixes)) {
  t.test(name, async (t) => {
    const { delayMs, errors } = await run(mix);
    t.ok(delayMs <= delayMsMax, `the light client waited ${delayMs} ms`);
    t.same(errors, []);
  });
}
