import { fromMapKey, toMapKey } from '../base/bytes.js';
import { keyText } from '../base/key-text.js';
import type { ClientLoad, PrefixLoad, ProcessLoad } from '../gen/keychaindb/v1/telemetry.js';
import { addWeights, HeavyHitters, measures, noWeights, type Weights } from './heavy-hitters.js';

/** The last minute is made of slots. The newest one is not full yet, so a report covers 55 to 60 s. */
const slotMs = 5_000;
const slotsMax = 12;
/** A process reports so many clients, and so many prefixes, for each measure. */
export const reportedMax = 100;

/** A prefix ends with a slash or a colon within so many bytes of the key's start. */
const prefixBytesMax = 96;
const slash = 0x2f;
const colon = 0x3a;
/** A key counts for so many prefixes: `/registry/` and `/registry/pods/`. */
const levels = 2;

export type Client = Pick<ClientLoad, 'address' | 'user' | 'certificate'>;

/** Made once for many requests. */
export interface NamedClient extends Client {
  readonly id: string;
}

export function clientId({ address, user, certificate }: Client): string {
  return JSON.stringify([address, user, certificate]);
}

/** The longest prefix for which a key counts; '' if it has none. */
export function prefixOf(key: Uint8Array): string {
  const end = Math.min(key.length, prefixBytesMax);
  let [found, length] = [0, 0];
  for (let at = 1; at < end && found < levels; at += 1) {
    if (key[at] !== slash && key[at] !== colon) continue;
    found += 1;
    length = at + 1;
  }
  return length === 0 ? '' : keyText(key.subarray(0, length));
}

export type Load = Omit<ProcessLoad, 'process'>;

interface Slot {
  /** Monotonic milliseconds. */
  readonly until: number;
  readonly total: Weights;
  readonly clients: HeavyHitters<string, NamedClient>;
  /** By the hash of a prefix, which needs no string. Two prefixes with one hash would share a row. */
  readonly prefixes: HeavyHitters<number, string>;
}

/** The heaviest clients and prefixes of one process in the last minute. Times are monotonic milliseconds. */
export class RecentLoad {
  /** Oldest first. */
  #slots: Slot[] = [];
  #newest: Slot | undefined;

  addToClient(client: NamedClient, weights: Readonly<Weights>, now: number): void {
    const { clients, total } = this.#slotAt(now);
    addWeights(total, weights);
    addWeights(clients.find(client.id) ?? clients.insert(client.id, client), weights);
  }

  /** A key without a prefix counts for the empty one. */
  addToPrefixes(key: Uint8Array, weights: Readonly<Weights>, now: number): void {
    const { prefixes } = this.#slotAt(now);
    const end = Math.min(key.length, prefixBytesMax);
    let found = 0;
    // FNV-1a.
    let hash = 0x811c9dc5 | 0;
    for (let at = 0; at < end && found < levels; at += 1) {
      const byte = key[at] ?? 0;
      hash = Math.imul(hash ^ byte, 0x01000193);
      if ((byte !== slash && byte !== colon) || at === 0) continue;
      found += 1;
      // An integer of 31 bits needs no allocation.
      const id = hash >> 1;
      const row = prefixes.find(id) ?? prefixes.insert(id, toMapKey(key.subarray(0, at + 1)));
      addWeights(row, weights);
    }
    if (found === 0) addWeights(prefixes.find(0) ?? prefixes.insert(0, ''), weights);
  }

  report(now: number): Load {
    return sumOfLoads(this.#slots.filter((slot) => isRecent(slot, now)).map(loadOf), reportedMax);
  }

  #slotAt(now: number): Slot {
    const newest = this.#newest;
    if (newest !== undefined && now < newest.until) return newest;
    newest?.clients.evict();
    newest?.prefixes.evict();
    this.#newest = {
      until: (Math.floor(now / slotMs) + 1) * slotMs,
      total: noWeights(),
      clients: new HeavyHitters(),
      prefixes: new HeavyHitters(),
    };
    this.#slots = [...this.#slots.filter((slot) => isRecent(slot, now)), this.#newest];
    return this.#newest;
  }
}

function isRecent({ until }: Slot, now: number): boolean {
  return now < until + (slotsMax - 1) * slotMs;
}

function loadOf({ total, clients, prefixes }: Slot): Load {
  return {
    total,
    clients: [...clients.rows.values()].map((row): ClientLoad => {
      const { address, user, certificate } = row.name;
      return { address, user, certificate, weights: row };
    }),
    prefixes: [...prefixes.rows.values()].map(
      (row): PrefixLoad => ({ prefix: keyText(fromMapKey(row.name)), weights: row }),
    ),
  };
}

/** Adds up the loads of slots, workers or servers. @param most rows that are kept for each measure */
export function sumOfLoads(loads: readonly Load[], most = Number.POSITIVE_INFINITY): Load {
  const total = noWeights();
  for (const load of loads) addWeights(total, load.total ?? noWeights());
  const clients = loads.flatMap((load) => load.clients);
  const prefixes = loads.flatMap((load) => load.prefixes);
  return {
    total,
    clients: heaviest(sumsOf(clients, clientId), most),
    prefixes: heaviest(
      sumsOf(prefixes, ({ prefix }) => prefix),
      most,
    ),
  };
}

type Weighed<Item> = Item & { readonly weights: Weights };

function sumsOf<Item extends ClientLoad | PrefixLoad>(
  items: readonly Item[],
  idOf: (item: Item) => string,
): Weighed<Item>[] {
  const sums = new Map<string, Weighed<Item>>();
  for (const item of items) {
    const id = idOf(item);
    const sum = sums.get(id) ?? { ...item, weights: noWeights() };
    sums.set(id, sum);
    addWeights(sum.weights, item.weights ?? noWeights());
  }
  return [...sums.values()];
}

function heaviest<Item>(items: readonly Weighed<Item>[], most: number): Item[] {
  const firsts = measures.flatMap((measure) =>
    items.toSorted((a, b) => b.weights[measure] - a.weights[measure]).slice(0, most),
  );
  return [...new Set(firsts)];
}
