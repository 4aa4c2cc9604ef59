import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { noBytes } from '../../../src/base/bytes.js';
import { collect } from '../../../src/cmd/v8/heap.js';
import { keyOf, leaderOf } from '../../../src/model/locks/contenders.js';
import { untilTurn } from '../../../src/model/locks/place.js';
import type { KeysToRead, KeysToWatch, LockStore } from '../../../src/model/locks/store.js';

/** A queue of three pages. Each contender has its create revision as its lease. */
class Queue {
  readonly #pages = [
    [8, 5, 3],
    [6, 9, 1],
    [2, 4, 7],
  ];
  readonly #sent: WeakRef<object>[] = [];
  /** At each read, the keys of earlier pages that are still in memory. */
  readonly kept: number[] = [];
  readonly watched: string[] = [];
  readonly ending = new AbortController();

  async range({ page = noBytes }: KeysToRead) {
    await setImmediate();
    collect('all');
    this.kept.push(this.#sent.filter((key) => key.deref()).length);
    const at = page[0] ?? 0;
    const entries = (this.#pages[at] ?? []).map((createRevision) => {
      const lease = `${createRevision}`;
      return { key: keyOf('a', lease), value: noBytes, lease, createRevision };
    });
    this.#sent.push(...entries.map(({ key }) => new WeakRef(key)));
    return { entries, revision: 9, page: at < 2 ? Uint8Array.of(at + 1) : noBytes };
  }

  watch({ key = noBytes }: KeysToWatch) {
    this.watched.push(`${Buffer.from(key)}`);
    this.ending.abort(new Error('it waits'));
    return [];
  }
}

t.test('a waiter finds its nearest places on all pages, and keeps no page', async (t) => {
  const queue = new Queue();
  const place = { name: 'a', key: keyOf('a', '6'), revision: 6, lease: '6' };
  const options = { holders: 2, signal: queue.ending.signal };
  await t.rejects(untilTurn(queue as unknown as LockStore, place, options), /it waits/);
  t.same(queue.watched, ['a/4', 'a/5', 'a/6']);
  t.same(queue.kept, [0, 0, 0]);
});

t.test('the search for a leader keeps no page', async (t) => {
  const queue = new Queue();
  t.equal(`${(await leaderOf(queue as unknown as LockStore, 'a'))?.key}`, 'a/1');
  t.same(queue.kept, [0, 0, 0]);
});
