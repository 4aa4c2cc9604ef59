import assert from 'node:assert/strict';
import t from 'tap';
import type { EtcdCall } from '../../../src/api/etcd/call.js';
import { deferredAnswers } from '../../../src/api/etcd/deferred-events.js';
import { eventOf } from '../../../src/api/etcd/keys.js';
import { answerOf, PastChanges } from '../../../src/api/etcd/watcher.js';
import { noBytes } from '../../../src/base/bytes.js';
import { KeychainError } from '../../../src/base/errors.js';
import { encoded } from '../../../src/base/message-writer.js';
import { WatchResponse } from '../../../src/gen/etcdserverpb/watch.js';
import { KeyChange, type RangeRequest } from '../../../src/gen/keychaindb/v1/kv.js';
import type { EncodedMessage } from '../../../src/rpc/method.js';

/** The state at revision 999. */
const stored = Array.from({ length: 600 }, (_, at) => ({
  key: Buffer.from(`${at}`.padStart(3, '0')),
  value: Buffer.alloc((at % 50) * 200, at),
  revision: 2 + at,
  createRevision: 2,
  version: 1 + at,
  lease: [undefined, '7', '18446744073709551615'][at % 3],
}));
const answer = answerOf(undefined, '3');

function deleting(entries: typeof stored, inFragments = false, readsMax = Infinity) {
  const seen = { reads: 0, reserved: 0, reservedMost: 0 };
  const run = async (_: string, { from, to, limit, revision, held }: RangeRequest) => {
    assert(held && revision === 999);
    if (++seen.reads > readsMax) throw new KeychainError('DEADLINE', 'no answer');
    const within = stored.filter(({ key }) => key.compare(from) >= 0 && key.compare(to) < 0);
    return { entries: within.slice(0, limit), revision, page: noBytes };
  };
  const reserve = async () => {
    seen.reservedMost = Math.max(seen.reservedMost, ++seen.reserved);
    return () => void seen.reserved--;
  };
  const deletion = {
    revision: 1_000,
    deleted: true,
    value: noBytes,
    createRevision: 0,
    version: 0,
  };
  const whole = entries.map(({ key, ...previous }) => ({ ...deletion, key, previous }));
  const deferred = whole.map(({ previous, ...change }) => ({
    ...change,
    previous: { ...previous, value: noBytes },
    previousBytes: previous.value.length,
  }));
  const put = {
    key: Buffer.from('later'),
    revision: 1_001,
    deleted: false,
    value: Buffer.from('v'),
    createRevision: 1_001,
    version: 1,
    previous: undefined,
  };
  const source = { begin: () => ({ run }) as unknown as EtcdCall, reserve };
  return {
    seen,
    messages: deferredAnswers(answer, [...deferred, put], source, inFragments),
    expected: encoded(WatchResponse, { ...answer, events: [...whole, put].map(eventOf) }),
  };
}

async function received(messages: readonly EncodedMessage[]) {
  const all: Buffer[] = [];
  for (const { bytes, parts } of messages) {
    const taken = [];
    for await (const part of parts as AsyncIterable<Uint8Array>) taken.push(part);
    all.push(Buffer.concat(taken));
    assert.equal(all.at(-1)?.length, bytes, 'the length was right');
  }
  return all;
}

t.test('previous values are read a page at a time, and make the same message', async (t) => {
  const { seen, messages, expected } = deleting(stored);
  t.equal(seen.reads, 0, 'only when the client takes them');
  t.same(
    (await received(messages)).map((bytes) => bytes.equals(expected)),
    [true],
  );
  t.same(seen, { reads: 3, reserved: 0, reservedMost: 1 });
});

t.test('scattered keys keep the order of their changes', async (t) => {
  const { messages, expected } = deleting(stored.filter((_, at) => at % 7 === 0).reverse());
  t.ok((await received(messages))[0]?.equals(expected));
});

t.test('all fragments but the last say that another one follows', async (t) => {
  const { messages, expected } = deleting(stored, true);
  const answers = (await received(messages)).map((bytes) => WatchResponse.decode(bytes));
  t.same(
    answers.map(({ fragment }) => fragment),
    [true, true, true, false],
  );
  const events = answers.flatMap((each) => each.events);
  t.ok(encoded(WatchResponse, { ...answer, events }).equals(expected));
});

t.test('a read that fails ends the message, and frees its memory', async (t) => {
  const { seen, messages } = deleting(stored, false, 1);
  await t.rejects(received(messages), /no answer/);
  t.equal(seen.reserved, 0);
});

t.test('large revisions of the past do not share a response', async (t) => {
  const changes = [2, 3, 4].map((revision) => ({
    ...KeyChange.decode(noBytes),
    revision,
    previousBytes: 10 << 20,
  }));
  t.same(
    new PastChanges().add(changes).map(({ length }) => length),
    [1, 1],
  );
});
