import assert from 'node:assert/strict';
import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { KeychainError, type Reason } from '../../src/base/errors.js';
import type { RangeOptions } from '../../src/client/client.js';
import { jsonFormat, ViewCodec } from '../../src/client/codec.js';
import type { LiveMap } from '../../src/client/keychain-client.js';
import { currentMs, FollowingMap } from '../../src/client/live-map.js';
import { Rotation } from '../../src/client/rotation.js';
import { Watches } from '../../src/client/watches.js';
import {
  KeyChange,
  type RangeResponse,
  type WatchRequest,
  type WatchResponse,
} from '../../src/gen/keychaindb/v1/kv.js';
import type { ChannelHandler } from '../../src/rpc/streams/channel.js';
import { partsOf } from '../../src/rpc/streams/watch-parts.js';
import { SeededRandom } from '../../tools/lab/base/seeded-random.js';
import { FakeChannel } from '../support/fake-channel.js';
import { ManualClock } from '../support/manual-clock.js';
import { seed as first } from '../support/seed.js';

/* The live map and the client's watches, against a model of the cluster that sends each change in a message of its own. */

const met = { compactedWatches: 0, compactedPages: 0, cutRevisions: 0, syncs: 0 };

class World {
  readonly clock = new ManualClock();
  readonly random: SeededRandom;
  /** By revision. */
  readonly states: ReadonlyMap<string, KeyChange>[] = [new Map()];
  readonly #log: KeyChange[] = [];
  historyFrom = 0;
  refusal: Reason | undefined;
  #stream: FakeChannel<WatchRequest, WatchResponse> | undefined;
  #watch: { id: number; next: number } | undefined;
  #underway: Partial<WatchResponse>[] = [];
  #isWithinRevision = false;
  #cluster = 1;

  constructor(seed: number) {
    this.random = new SeededRandom(seed);
  }

  get revision(): number {
    return this.states.length - 1;
  }

  open(): Promise<LiveMap<unknown>> {
    const { clock, random } = this;
    const watch = (handler: ChannelHandler<WatchResponse>) => {
      [this.#watch, this.#underway] = [undefined, []];
      this.#stream = new FakeChannel<WatchRequest, WatchResponse>('proxy', handler);
      return this.#stream;
    };
    const watches = new Watches({
      clock,
      random,
      targets: new Rotation([{ connection: { watch } }]),
    });
    // A slow validator lets the test look at the map in the middle of a revision.
    const validate = (value: unknown) =>
      new Promise<{ value: unknown }>((resolve) =>
        clock.after(random.int(30), () => resolve({ value })),
      );
    const parts = {
      clock,
      random,
      watches,
      store: this,
      closed: new AbortController().signal,
      timeoutOf: () => 60_000,
    };
    return FollowingMap.open(
      parts,
      new ViewCodec(jsonFormat, 'p/', { '~standard': { validate } }),
      {},
    );
  }

  write(): void {
    const { random } = this;
    const [state, revision] = [new Map(this.states.at(-1)), this.states.length];
    for (const name of [...'abcdef'].filter(() => random.chance(0.35))) {
      const value = Buffer.from(random.chance(0.1) ? 'bad' : `${revision}`);
      const change = {
        ...KeyChange.decode(noBytes),
        key: Buffer.from(`p/${name}`),
        value,
        revision,
        deleted: state.has(name) && random.chance(0.3),
      };
      if (change.deleted) state.delete(name);
      else state.set(name, change);
      this.#log.push(change);
    }
    this.states.push(state);
  }

  async range({ page = noBytes, keysOnly }: RangeOptions = {}): Promise<RangeResponse> {
    const [revision = this.revision, from = 0] = page;
    if (from > 0) await new Promise<void>((resolve) => this.clock.after(100, resolve));
    if (this.refusal !== undefined) throw new KeychainError(this.refusal, '');
    if (!keysOnly && this.random.chance(0.3)) this.historyFrom = this.revision;
    if (revision < this.historyFrom) {
      met.compactedPages += 1;
      throw new KeychainError('COMPACTED', '');
    }
    const all = [...(this.states[revision]?.values() ?? [])];
    const next = from + 2 < all.length ? Uint8Array.of(revision, from + 2) : noBytes;
    return {
      entries: all.slice(from, from + 2),
      revision,
      page: next,
      count: 0,
      served: undefined,
    };
  }

  /** A new, empty cluster takes the place of this one. */
  replace(): void {
    this.#cluster += 1;
    this.states.length = 1;
    this.#log.length = 0;
    this.historyFrom = 0;
    this.cut();
  }

  cut(): void {
    if (this.#isWithinRevision) met.cutRevisions += 1;
    this.#stream?.close('the server died');
  }

  /** Reads the client's requests, and delivers at most so many messages. */
  serve(messages: number): void {
    const stream = this.#stream;
    if (stream === undefined || stream.isClosed || this.refusal === 'DEADLINE') return;
    const requests = stream.sent.splice(0);
    for (const { id, revision } of requests.flatMap(({ start }) => start)) {
      this.#watch = { id, next: revision };
      this.#underway.push({
        ids: [id],
        revision: revision - 1,
        clusterId: Uint8Array.of(this.#cluster),
      });
    }
    this.#feed(requests.some(({ progress }) => progress.length > 0));
    for (const part of this.#underway.splice(0, messages)) {
      const message = { ids: [], changes: [], revision: 0, error: undefined, ...part };
      this.#isWithinRevision = message.changes.some(({ revision }) => revision > message.revision);
      stream.handler.message(message);
    }
  }

  #feed(isAsked: boolean): void {
    if (this.#watch === undefined || this.#watch.next > this.revision + 1) return;
    const { id, next } = this.#watch;
    const { revision } = this;
    const reason = this.refusal ?? (next < this.historyFrom ? 'COMPACTED' : undefined);
    if (reason === 'COMPACTED') met.compactedWatches += 1;
    const changes = this.#log.filter((change) => change.revision >= next);
    const parts = reason
      ? [{ error: { reason, message: '', metadata: {} } }]
      : [
          ...(changes.length > 0 ? partsOf({ changes, revision }, 1) : []),
          ...(isAsked ? [{ revision, progress: true }] : []),
        ];
    this.#underway.push(...parts.map((part) => ({ ...part, ids: [id] })));
    this.#watch = reason ? undefined : { id, next: revision + 1 };
  }

  async run(milliseconds: number): Promise<void> {
    for (let passed = 0; passed < milliseconds; passed += 100) {
      this.serve(1_000);
      await this.clock.pass(100);
    }
  }
}

async function trySeed(seed: number): Promise<void> {
  const world = new World(seed);
  const { random, clock } = world;
  const map = await world.open();
  const shown = (): Map<string, string> =>
    new Map([
      ...Array.from(map, ([name, value]) => [name, `${value}`] as const),
      ...Array.from(map.invalid.keys(), (name) => [name, 'bad'] as const),
    ]);
  /** The revision of the store over time. */
  const times: { at: number; revision: number }[] = [];
  let last = { revision: 0, values: shown() };
  const check = (changed: readonly string[]): void => {
    const values = shown();
    const stored = Array.from(
      world.states[map.revision] ?? [],
      ([name, { value }]) => [name, `${value}`] as const,
    );
    assert.deepEqual(
      values,
      new Map(stored),
      `seed ${seed}: the map equals the store at revision ${map.revision}`,
    );
    assert.ok(map.revision >= last.revision, `seed ${seed}: it never goes back`);
    assert.ok(
      [...'abcdef'].every(
        (name) => changed.includes(name) || values.get(name) === last.values.get(name),
      ),
      `seed ${seed}: listeners hear of each change`,
    );
    const due = times.findLast(({ at }) => at < clock.monotonic() - currentMs)?.revision ?? 0;
    assert.ok(map.isBehind || map.revision >= due, `seed ${seed}: it says when it is behind`);
    last = { revision: map.revision, values };
  };
  map.onChange(check);
  const sync = async (): Promise<void> => {
    const { revision } = world;
    await map.sync();
    assert.ok(map.revision >= revision, `seed ${seed}: sync waits for earlier writes`);
    met.syncs += 1;
  };
  for (let step = 0; step < 200; step += 1) {
    if (random.chance(0.4)) world.write();
    times.push({ at: clock.monotonic(), revision: world.revision });
    if (random.chance(0.08)) world.historyFrom = world.revision;
    if (random.chance(0.05)) world.cut();
    if (random.chance(world.refusal ? 0.05 : 0.01))
      world.refusal = world.refusal ? undefined : 'DEADLINE';
    if (random.chance(0.05)) void sync();
    world.serve(random.int(4));
    await clock.pass(random.pick([10, 10, 50, 300]));
    check([]);
  }
  world.refusal = undefined;
  await world.run(8_000);
  assert.deepEqual(
    [map.revision, map.isBehind],
    [world.revision, false],
    `seed ${seed}: it catches up`,
  );
  map.close();
}

t.test(
  `under writes and faults a live map equals the store at its revision (KEYCHAINDB_SEED=${first})`,
  async (t) => {
    for (let count = 0; count < Number(process.env['KEYCHAINDB_SEEDS'] ?? 30); count += 1)
      await trySeed(first + count);
    for (const [situation, count] of Object.entries(met)) t.ok(count > 0, `${count} ${situation}`);
  },
);

t.test(
  'a live map reports an outage, and ends when its user loses the right to read',
  async (t) => {
    const world = new World(1);
    const map = await world.open();
    const heard: boolean[] = [];
    map.onChange(() => heard.push(map.isBehind));
    for (const refusal of [undefined, 'DEADLINE', undefined, 'NOT_PERMITTED'] as const) {
      world.refusal = refusal;
      await world.run(5_000);
    }
    t.same(heard, [true, false, true]);
    t.match(map.signal.reason, { reason: 'NOT_PERMITTED' });
  },
);

t.test('a live map starts again when an empty cluster replaces its own', async (t) => {
  const world = new World(1);
  const map = await world.open();
  for (let count = 0; count < 9; count += 1) world.write();
  await world.run(3_000);
  t.ok(map.size > 0);
  world.replace();
  await world.run(8_000);
  t.same([map.size, map.revision, map.isBehind], [0, 0, false]);
  map.close();
});

t.test('a live map keeps no value of a replaced cluster whose revisions are equal', async (t) => {
  const world = new World(1);
  const map = await world.open();
  for (let count = 0; count < 9; count += 1) world.write();
  await world.run(3_000);
  const changes = [...(world.states.at(-1) ?? [])];
  const value = Buffer.from('"other"');
  const other = new Map(changes.map(([name, change]) => [name, { ...change, value }]));
  world.states.push(other, other);
  world.historyFrom = world.revision;
  world.cut();
  await world.run(8_000);
  t.same(
    [...map.values()],
    changes.map(() => 'other'),
  );
  map.close();
});
