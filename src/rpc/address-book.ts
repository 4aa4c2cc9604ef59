import { isIP } from 'node:net';
import { addressOf } from '../base/address.js';
import type { Cancel, Clock } from '../base/clock.js';
import type { View } from '../gen/keychaindb/v1/coordinator.js';
import { anyServer } from './identity.js';

/*
 * N6: who a process expects at an address, and where it dials that address. Every stream and call of the process uses this one book.
 *
 * A name may be stale, and its old IP address may belong to another server by now. A connection that has gone astray works, so nothing
 * else would ever end it. But an operator may also give a server an alias, or the address of another one. So an answer is wrong only if
 * the address belongs to another id, and the answerer advertises another address.
 *
 * The name server may fail together with a peer, and under Kubernetes it needs the store. The survivors must then dial each other
 * without it. An old IP address does no harm, because the answer is checked.
 */

/** The IP addresses of a name. Rejects if it has none. */
export type Resolve = (name: string) => Promise<readonly string[]>;

/** By name, the IP address at which its process has answered last. */
export type WorkingAddresses = Readonly<Record<string, string>>;

interface Listed {
  readonly id: string;
  /** host:port. */
  readonly address: string;
}

/** What a process says of itself. */
export type Introduced = { readonly [Field in keyof Listed]: string | undefined };

/** Milliseconds that a dial waits for a lookup, if an address of the name is known. */
export const slowLookupMs = 200;
/** Entries of each kind. Callers can name any address, and pods get ever new ones. */
const entriesMax = 512;

export class AddressBook {
  readonly #clock: Pick<Clock, 'after'>;
  #listed: readonly Listed[] = [];
  #servers: ReadonlyMap<string, string> = new Map();
  #named: readonly string[] = [];
  #own: Listed | undefined;
  #group: readonly string[] = [];
  #view: View | undefined;
  #coordinators: readonly string[] = [];
  /** By address, the id that has advertised it last. Views do not list separate coordinators. */
  readonly #advertised = new Map<string, string>();
  /** By name. */
  readonly #working = new Map<string, string>();
  readonly #answers = new Map<string, readonly string[]>();
  readonly #lookups = new Map<string, ReturnType<Resolve>>();
  readonly #whenChanged = new Set<() => void>();
  readonly #whenLearned = new Set<() => void>();

  constructor(clock: Pick<Clock, 'after'>) {
    this.#clock = clock;
  }

  /** @param servers host:port by id, from the flags @param named host:port of all processes that the flags name */
  list(servers: ReadonlyMap<string, string>, named: readonly string[] = [], own?: Listed): void {
    this.#own = own;
    this.#servers = servers;
    this.#named = named;
  }

  /** Keeps the newest view that any role of this process has seen. */
  know(view: View | undefined): void {
    if (view !== undefined && view.epoch >= (this.#view?.epoch ?? 0)) this.#view = view;
  }

  get view(): View | undefined {
    return this.#view;
  }

  /**
   * The addresses at which an operator has placed this server: in the flags, in the view, or by `MemberAdd` and `MemberUpdate`. Nothing
   * that a caller says is among them. The id of `anyServer` gives those of all servers.
   */
  addressesOf(id: string): readonly string[] {
    const isMeant = (each: string): boolean => each === id || id === anyServer.id;
    const { members = [], others = [], witness, removed, etcdMembers } = this.#view ?? {};
    const listed = [members, others, witness ?? []].flat().filter((m) => isMeant(m.id));
    // An announced server has no name yet, so it may have any that no member has.
    const announced = (etcdMembers?.members ?? []).filter(
      ({ node }) => isMeant(node) || (node === '' && listed.length === 0),
    );
    const former = (removed?.members ?? []).filter((each) => isMeant(each.id));
    const all = [
      ...[...listed, ...announced, ...former].map(({ address }) => address),
      ...[...this.#servers].flatMap(([name, address]) => (isMeant(name) ? address : [])),
    ];
    return [...new Set(all)].filter((address) => address !== '');
  }

  /** @param addresses host:port of the members of this process's Raft group */
  knowGroup(addresses: readonly string[]): void {
    this.#group = addresses;
  }

  /**
   * K3: host:port of all processes that an operator has placed, and has not moved or removed since. The view outranks the flags,
   * which name a former address until the next restart, or for ever. But a list that has moved this very server is newer than a view that
   * has not: if all servers move at once, they may need the key to agree on the next view.
   */
  get placed(): ReadonlySet<string> {
    const { members = [], others = [], witness, removed, etcdMembers } = this.#view ?? {};
    const listed = [members, others, witness ?? []].flat();
    const gone = removed?.members ?? [];
    const own = this.#own;
    const isListNewer =
      own !== undefined &&
      this.#servers.get(own.id) === own.address &&
      listed.some(({ id, address }) => id === own.id && address !== own.address);
    const outdated = new Set([
      ...[...(isListNewer ? [] : listed), ...gone].map(({ id }) => this.#servers.get(id)),
      ...gone.map(({ address }) => address),
    ]);
    // Views do not list separate coordinators.
    const unlisted = this.#view?.ofServers ? [] : [...this.#coordinators, ...this.#group];
    const all = [
      ...[...listed, ...(etcdMembers?.members ?? [])].map(({ address }) => address),
      ...[...this.#named, ...unlisted].filter((at) => !outdated.has(at)),
    ];
    return new Set(all.filter((address) => address !== ''));
  }

  /** @param nodes of the newest view */
  expect(nodes: readonly Listed[]): void {
    this.#listed = nodes;
    this.#learned();
  }

  /** @param addresses host:port, as the coordinators have announced them last. Nodes do not learn their ids. */
  expectCoordinators(addresses: readonly string[]): void {
    this.#coordinators = addresses;
    this.#learned();
  }

  /** A process of this cluster has called or answered. */
  met({ id, address }: Introduced): void {
    if (id === undefined || address === undefined) return;
    const isNew = this.#advertised.get(address) !== id;
    putNewest(this.#advertised, address, id);
    if (isNew) this.#learned();
  }

  /** Calls the listener whenever `meantInstead` may have a new answer. */
  whenLearned(listener: () => void): void {
    this.#whenLearned.add(listener);
  }

  #learned(): void {
    for (const listener of this.#whenLearned) listener();
  }

  /** The id that a dial of this address is meant for, if the answerer is another process. */
  meantInstead(dialed: string, { id, address }: Introduced): string | undefined {
    if (id === undefined || address === dialed) return undefined;
    const listed = this.#listed.flatMap((node) => (node.address === dialed ? node.id : []));
    const owners = listed.concat(this.#advertised.get(dialed) ?? []);
    if (owners.length > 0) return owners.includes(id) ? undefined : owners[0];
    const areCoordinators = [dialed, address].every((at) => this.#coordinators.includes(at ?? ''));
    return areCoordinators ? 'another coordinator' : undefined;
  }

  /** A connection to this host:port has reached the IP address `ip`. @param isMeant the right process has answered there */
  dialed(address: string, ip: string, isMeant: boolean): void {
    const name = addressOf(address).host;
    if (isIP(name) !== 0 || isMeant === (this.#working.get(name) === ip)) return;
    if (isMeant) putNewest(this.#working, name, ip);
    else this.#working.delete(name);
    for (const listener of this.#whenChanged) listener();
  }

  get working(): WorkingAddresses {
    return Object.fromEntries(this.#working);
  }

  /** Takes the addresses of an earlier start, for the names that this start has not reached yet. */
  restore(stored: WorkingAddresses): void {
    for (const [name, ip] of Object.entries(stored))
      if (!this.#working.has(name)) putNewest(this.#working, name, ip);
  }

  /** Calls the listener after each change of `working`. */
  whenChanged(listener: () => void): Cancel {
    this.#whenChanged.add(listener);
    return () => void this.#whenChanged.delete(listener);
  }

  /**
   * The IP addresses to try, in order. If the lookup fails or is slow, these are the one that has worked last, and then those of the
   * last answer. A late answer counts as such, so a peer that moves is found even if every lookup is slow. Callers share a running
   * lookup, and don't wait for one that is slow already.
   */
  lookup(name: string, resolve: Resolve): ReturnType<Resolve> {
    const lookup = this.#lookups.get(name) ?? this.#begin(name, resolve);
    this.#lookups.set(name, lookup);
    return lookup;
  }

  #begin(name: string, resolve: Resolve): ReturnType<Resolve> {
    const working = this.#working.get(name) ?? [];
    const known = [...new Set([working, this.#answers.get(name) ?? []].flat())];
    return new Promise((give, fail) => {
      const cancel = known.length > 0 && this.#clock.after(slowLookupMs, () => give(known));
      const end = (): void => {
        if (cancel) cancel();
        this.#lookups.delete(name);
      };
      resolve(name).then(
        (found) => {
          end();
          putNewest(this.#answers, name, found);
          give(found);
        },
        (error: unknown) => {
          end();
          if (known.length > 0) give(known);
          else fail(error);
        },
      );
    });
  }
}

/** A full map forgets its oldest entry. */
function putNewest<Value>(map: Map<string, Value>, key: string, value: Value): void {
  map.delete(key);
  map.set(key, value);
  const [oldest] = map.keys();
  if (oldest !== undefined && map.size > entriesMax) map.delete(oldest);
}
