import { noBytes } from '../base/bytes.js';
import { badRequest, KeychainError } from '../base/errors.js';
import type { KeyChange } from '../gen/keychaindb/v1/kv.js';
import { wholeOf } from '../model/operations/transaction.js';
import { checkedMethods, withStack } from './checked-methods.js';
import type { ViewCodec } from './codec.js';
import type {
  KeychainClient,
  Listed,
  ListOptions,
  TypedView,
  ViewChange,
  ViewChanges,
  ViewWatch,
  ViewWatchOptions,
} from './keychain-client.js';
import { FollowingMap, type LiveParts } from './live-map.js';
import { type Modifier, ViewKey } from './modify.js';
import { viewSignatures } from './options.js';

export interface ViewParts extends LiveParts {
  readonly store: Pick<KeychainClient, 'get' | 'range' | 'put' | 'delete' | 'txn'>;
  readonly modifier: Modifier;
}

/** Keys in one request of a list. */
const pageKeys = 1_000;

/** Throws BAD_REQUEST. */
export function viewOf<Value, Input>(
  parts: ViewParts,
  codec: ViewCodec<Value>,
): TypedView<Value, Input> {
  const { store, modifier } = parts;
  const view: TypedView<Value, Input> = {
    async get(name, options) {
      const key = codec.keyOf(name);
      const found = await store.get(key, options);
      return found && codec.decode(found.value, key);
    },
    list: (options = {}) => list(parts, codec, options),
    async put(name, value, options) {
      const key = codec.keyOf(name);
      return store.put(key, await codec.encode(value, key), options);
    },
    delete: (name, options) => store.delete(codec.keyOf(name), options),
    async deletePrefix(prefix, options) {
      const deleteRange = { prefix: codec.keyOf(prefix, 'prefix') };
      const { results } = await store.txn({ success: [{ deleteRange }] }, options);
      return results[0]?.deleted ?? 0;
    },
    key: (name, lifetime = {}) => new ViewKey(modifier, codec, name, lifetime),
    modify: modifier.modifyFor(codec),
    watch: (options = {}) => watch(parts, codec, options),
    live: (options = {}) => FollowingMap.open(parts, codec, options),
  };
  return checkedMethods<TypedView<Value, Input>>(view, viewSignatures);
}

async function list<Value>(
  { store }: ViewParts,
  codec: ViewCodec<Value>,
  options: ListOptions,
): Promise<Listed<Value>> {
  const prefix = codec.keyOf(options.prefix ?? '', 'prefix');
  const limit = wholeOf(options.limit ?? Number.MAX_SAFE_INTEGER, 'limit');
  if (limit === 0) throw badRequest('limit', 'limit is 0: leave it out to list all keys');
  const all = new Map<string, Value>();
  for (let page = options.page ?? noBytes; ;) {
    const keys = Math.min(limit - all.size, pageKeys);
    const answer = await store.range({ ...options, prefix, page, limit: keys });
    for (const { key, value } of answer.entries)
      all.set(codec.nameOf(key), await codec.decode(value, key));
    page = answer.page;
    if (page.length > 0 && all.size < limit) continue;
    // Not enumerable, so that the result still equals a plain Map.
    return Object.defineProperties(all, {
      revision: { value: answer.revision },
      page: { value: page.length > 0 ? page : undefined },
    }) as Listed<Value>;
  }
}

function watch<Value>(
  { watches }: ViewParts,
  codec: ViewCodec<Value>,
  { key, prefix, ...options }: ViewWatchOptions,
): ViewWatch<Value> {
  if (key !== undefined && prefix !== undefined)
    throw badRequest('key', 'key stands beside prefix: name one key, or a prefix');
  const keys =
    key === undefined ? { prefix: codec.keyOf(prefix ?? '', 'prefix') } : { key: codec.keyOf(key) };
  const raw = watches.open({ ...options, ...keys });
  return {
    ready: () => raw.ready(),
    [Symbol.asyncDispose]: async () => raw[Symbol.asyncDispose](),
    // No generator: its `return` would wait for a pending `next`.
    [Symbol.asyncIterator]: (): AsyncIterator<ViewChanges<Value>> => ({
      async next() {
        const next = await raw.next();
        if (next.done) return { done: true, value: undefined };
        const changes = await Promise.all(next.value.changes.map((each) => changeOf(codec, each)));
        return { done: false, value: { revision: next.value.revision, changes } };
      },
      async return() {
        await raw.return();
        return { done: true, value: undefined };
      },
    }),
  };
}

async function changeOf<Value>(
  codec: ViewCodec<Value>,
  change: KeyChange,
): Promise<ViewChange<Value>> {
  const { time, author } = change;
  const head = { key: codec.nameOf(change.key), ...(time !== undefined && { time, author }) };
  if (change.deleted) return { ...head, deleted: true, value: undefined };
  try {
    return { ...head, deleted: false, value: await codec.decode(change.value, change.key) };
  } catch (thrown) {
    const error = KeychainError.from(thrown);
    return {
      ...head,
      deleted: false,
      error,
      get value(): Value {
        throw withStack(error);
      },
    };
  }
}
