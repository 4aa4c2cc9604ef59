import { isDeepStrictEqual } from 'node:util';
import type { SeededRandom } from '../../base/seeded-random.js';
import type { LabProcess } from '../../processes/cluster.js';
import { call } from '../../processes/members.js';

/* What a cluster must hold after acknowledged calls of etcd's JSON gateway: keys at every revision, users, roles and leases. */

/** Value and lease by key, as the gateway writes them. */
type Keys = ReadonlyMap<string, readonly [value: string, lease: string]>;

interface Written {
  readonly header: { readonly revision: string };
}

/** One read, and the answer that the model expects. */
interface Question {
  readonly what: string;
  readonly expected: unknown;
  ask(server: LabProcess): Promise<unknown>;
}

export interface Comparison {
  /** Reads with another answer than the model's. */
  readonly wrong: readonly string[];
  /** Reads that got an error. */
  readonly refused: readonly string[];
}

const keyCount = 8;
const revisionsKept = 60;
const allKeys = { key: btoa('key/'), range_end: btoa('key0') };
const role = 'readers';
const noLease = '0';

export class Model {
  readonly #history = new Map<number, Keys>();
  #keys: Keys = new Map();
  readonly #leases = new Set<string>();
  readonly #users = new Set<string>();
  /** The keys that the role may read. */
  readonly #permitted = new Set<string>();
  #hasRole = false;

  /** Makes random changes. After a rejection the model is useless: the outcome of a change may be unknown. */
  async change(server: LabProcess, random: SeededRandom, count: number): Promise<void> {
    if (!this.#hasRole) await call(server, 'auth/role/add', { name: role });
    this.#hasRole = true;
    for (let done = 0; done < count; done += 1) {
      const draw = random.float();
      if (draw < 0.7) await this.#changeKey(server, random);
      else if (draw < 0.8) await this.#changeLease(server, String(1 + random.int(4)));
      else if (draw < 0.9) await this.#changeUser(server, `user-${random.int(4)}`);
      else await this.#changePermission(server, btoa(`key/${random.int(4)}`));
    }
    const old = [...this.#history.keys()].slice(0, -revisionsKept);
    if (old.length < revisionsKept / 2) return;
    await call(server, 'kv/compaction', { revision: old.pop() });
    for (const revision of old) this.#history.delete(revision);
  }

  async #changeKey(server: LabProcess, random: SeededRandom): Promise<void> {
    const key = btoa(`key/${random.int(keyCount)}`);
    const keys = new Map(this.#keys);
    if (keys.has(key) && random.chance(0.15)) {
      keys.delete(key);
      this.#note(await call(server, 'kv/deleterange', { key }), keys);
      return;
    }
    // A lone value of the last size goes to a blob file, and the others to tables.
    const bytes = random.bytes(random.pick([10, 100, 100, 1_000, 30_000, 40_000]));
    const value = Buffer.from(bytes).toString('base64');
    const lease = random.pick([noLease, noLease, noLease, ...this.#leases]);
    keys.set(key, [value, lease]);
    this.#note(await call(server, 'kv/put', { key, value, lease }), keys);
  }

  async #changeLease(server: LabProcess, id: string): Promise<void> {
    if (toggle(this.#leases, id)) {
      await call(server, 'lease/grant', { ID: id, TTL: 100_000 });
      return;
    }
    const keys = new Map([...this.#keys].filter(([, [, lease]]) => lease !== id));
    const written = await call<Written>(server, 'lease/revoke', { ID: id });
    if (keys.size < this.#keys.size) this.#note(written, keys);
  }

  async #changeUser(server: LabProcess, name: string): Promise<void> {
    if (!toggle(this.#users, name)) await call(server, 'auth/user/delete', { name });
    else await call(server, 'auth/user/add', { name, options: { no_password: true } });
  }

  async #changePermission(server: LabProcess, key: string): Promise<void> {
    if (!toggle(this.#permitted, key)) await call(server, 'auth/role/revoke', { role, key });
    else await call(server, 'auth/role/grant', { name: role, perm: { permType: 'READ', key } });
  }

  #note({ header }: Written, keys: Keys): void {
    this.#keys = keys;
    this.#history.set(Number(header.revision), keys);
  }

  /** Reads everything at one server. */
  async compare(server: LabProcess): Promise<Comparison> {
    const [wrong, refused]: [string[], string[]] = [[], []];
    const questions = this.#questions();
    const read = async (): Promise<void> => {
      for (const { what, expected, ask } of questions) {
        try {
          if (!isDeepStrictEqual(await ask(server), expected)) wrong.push(what);
        } catch (error) {
          // These errors are statements about the data.
          const isDenial = /future revision|role name not found/.test(String(error));
          (isDenial ? wrong : refused).push(`${what}: ${String(error).slice(0, 300)}`);
        }
        // A server that answers nothing would take a timeout for each read.
        if (refused.length > 0 && refused.at(-1)?.includes('Timeout') === true) return;
      }
    };
    await Promise.all([read(), read(), read(), read()]);
    return { wrong, refused };
  }

  /** The readers share one iterator, which a reader that gives up ends for all. */
  *#questions(): Generator<Question> {
    for (const [revision, expected] of [[0, this.#keys] as const, ...this.#history]) {
      const what = revision === 0 ? 'the newest keys' : `the keys at revision ${revision}`;
      yield { what, expected, ask: (server) => keysAt(server, revision) };
    }
    const list =
      <Item>(path: string, body: object, field: string, nameOf: (it: Item) => string) =>
      async (server: LabProcess) => {
        const answer = await call<Record<string, Item[] | undefined>>(server, path, body);
        return new Set((answer[field] ?? []).map(nameOf));
      };
    const users = list<string>('auth/user/list', {}, 'users', (name) => name);
    yield { what: 'the users', expected: this.#users, ask: users };
    const permitted = list<{ key: string }>('auth/role/get', { role }, 'perm', ({ key }) => key);
    yield { what: 'the permissions', expected: this.#permitted, ask: permitted };
    const leases = list<{ ID: string }>('lease/leases', {}, 'leases', ({ ID }) => ID);
    yield { what: 'the leases', expected: this.#leases, ask: leases };
  }
}

/** True: the item was added. */
function toggle(set: Set<string>, item: string): boolean {
  return !set.delete(item) && set.add(item).has(item);
}

async function keysAt(server: LabProcess, revision: number): Promise<Keys> {
  type Range = { readonly kvs?: readonly { key: string; value: string; lease?: string }[] };
  const { kvs = [] } = await call<Range>(server, 'kv/range', { ...allKeys, revision });
  return new Map(kvs.map(({ key, value, lease = noLease }) => [key, [value, lease]]));
}
