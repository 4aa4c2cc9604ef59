import { keyText } from '../../base/key-text.js';
import { identityOf, type ObjectIdentity } from '../../base/kubernetes-object.js';
import { fitsOneBatch } from '../../base/sequences.js';

/*
 * The order in which an undo writes objects of Kubernetes. It holds for the controllers that `controllers.ts` cannot pause, such as
 * operators, and for all of them once an undo is interrupted. The garbage collector deletes an object whose owner is missing, so owners
 * come first. The API server admits no new object to a namespace that is missing, so the Namespace comes last: until then no controller
 * can create a second ReplicaSet or Pod for one that is about to return. The owners of an encrypted object are unknown, so it comes after
 * the readable ones. All other keys are in the first wave.
 *
 * In a namespace that exists, an operator replaces the dependents that it misses. So a topmost owner and its direct dependents are a
 * family, which is written in one transaction.
 */

interface Write {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
  readonly present?: Uint8Array | undefined;
}

/** The keys of an owner and then of its dependents, as texts. */
export type Family = readonly string[];

export interface Place {
  readonly rank: number;
  readonly family: Family | undefined;
  readonly isOwner: boolean;
}

export interface Order {
  /** The keys can be written in any order. */
  readonly isFree: boolean;
  /** Of the waves, in their order. The first wave may be empty. */
  readonly ranks: readonly number[];
  /** Unreadable objects that may own each other. */
  readonly unordered: number;
  /** Objects that come later than their owners to a namespace that exists. Pods don't count, since new ones do as well. */
  readonly exposed: number;
  /**
   * Where the objects return that may own others: their keys without the last two parts. Their dependents need not be in the plan,
   * because a controller makes new ones.
   */
  readonly ownerFolders: readonly string[];
  placeOf(key: Uint8Array): Place;
}

type Ranks = ReadonlyMap<string, number>;

/** Levels of owners that are told apart. The bound also ends a circle of owners. */
const depthMax = 16;
const firstRank = { readable: 0, unreadable: 2 * depthMax, namespace: 4 * depthMax };
/** These own nothing, as a rule. */
const ownsNothing = /\/(secrets|configmaps)\/[^/]+\/[^/]+$/;
const pod = /\/pods\/[^/]+\/[^/]+$/;

export class WriteOrder {
  #unordered = 0;
  #finished: Order | undefined;
  /** All maps have the text of a key, and only objects of Kubernetes. */
  readonly #ranks = new Map<string, number>();
  readonly #bytes = new Map<string, number>();
  readonly #owners = new Map<string, ObjectIdentity['owners']>();
  /** The objects that return. An unreadable one has no known uid, but its name ends its key. */
  readonly #byUid = new Map<string, string>();
  readonly #byName = new Map<string, string>();

  add({ key, value, present }: Write, bytes: number): void {
    const identity = value && identityOf(value);
    if (identity === undefined) return;
    const text = keyText(key);
    const isNamespace = /\/namespaces\/[^/]+$/.test(text);
    if (identity === 'unreadable') {
      if (present !== undefined) return;
      this.#ranks.set(text, isNamespace ? firstRank.namespace : firstRank.unreadable);
      if (isNamespace) return;
      this.#byName.set(text.slice(text.lastIndexOf('/') + 1), text);
      if (!ownsNothing.test(text)) this.#unordered += 1;
      return;
    }
    this.#bytes.set(text, bytes);
    if (identity.owners.length > 0) this.#owners.set(text, identity.owners);
    if (present !== undefined && Object(identityOf(present)).uid === identity.uid) return;
    if (identity.uid !== '') this.#byUid.set(identity.uid, text);
    if (isNamespace && identity.kind === 'Namespace') this.#ranks.set(text, firstRank.namespace);
  }

  /** Call it after the last `add`. */
  finish(): Order {
    this.#finished ??= this.#ordered();
    return this.#finished;
  }

  #ordered(): Order {
    const ranks = this.#ranksByDepth();
    const families = new Map<string, Family>();
    for (const family of this.#families(ranks)) {
      for (const text of family) {
        families.set(text, family);
        ranks.delete(text);
      }
    }
    const returning = [...this.#ranks].filter(([, rank]) => rank === firstRank.namespace);
    const closed = new Set(returning.map(([text]) => text.split('/').at(-1)));
    const isExposed = ([text, owners]: [string, ObjectIdentity['owners']]): boolean =>
      !families.has(text) &&
      !pod.test(text) &&
      !closed.has(text.split('/').at(-2)) &&
      owners.some(({ uid }) => this.#byUid.has(uid));
    return {
      isFree: ranks.size + families.size === 0,
      ranks: [...new Set([firstRank.readable, ...ranks.values()])].sort((a, b) => a - b),
      unordered: this.#unordered,
      exposed: [...this.#owners].filter(isExposed).length,
      ownerFolders: this.#ownerFolders(),
      placeOf(key) {
        const text = keyText(key);
        const family = families.get(text);
        return { rank: rankOf(ranks, text), family, isOwner: family?.[0] === text };
      },
    };
  }

  #ownerFolders(): readonly string[] {
    const returning = [...this.#byUid.values(), ...this.#ranks.keys()];
    const owners = [
      ...returning.filter((text) => !ownsNothing.test(text)),
      ...[...this.#owners.keys()].flatMap((text) => this.#ownersOf(text)),
    ];
    return [...new Set(owners.flatMap((text) => /^(|\/.*)\/[^/]+\/[^/]+$/.exec(text)?.[1] ?? []))];
  }

  /** Each object is behind all its owners. */
  #ranksByDepth(): Map<string, number> {
    const ranks = new Map(this.#ranks);
    for (let depth = 0; depth < depthMax; depth += 1) {
      const raised = [...this.#owners.keys()].flatMap((text) => {
        const rank = Math.max(0, ...this.#ownersOf(text).map((owner) => rankOf(ranks, owner) + 1));
        return rank > rankOf(ranks, text) ? [[text, rank] as const] : [];
      });
      if (raised.length === 0) break;
      for (const [text, rank] of raised) ranks.set(text, rank);
    }
    return ranks;
  }

  /** Those that fit one transaction. An object with two owners is in none. */
  #families(ranks: Ranks): readonly Family[] {
    const direct = [...this.#owners.keys()].filter(
      (text) => rankOf(ranks, text) === firstRank.readable + 1 && this.#ownersOf(text).length === 1,
    );
    const bytesOf = (family: Family): number =>
      family.reduce((sum, text) => sum + (this.#bytes.get(text) ?? 0), 0);
    return [...Map.groupBy(direct, (text) => this.#ownersOf(text)[0] ?? '')]
      .map(([owner, dependents]) => [owner, ...dependents])
      .filter((family) => fitsOneBatch(family.length, bytesOf(family)));
  }

  /** The keys of the owners that return. */
  #ownersOf(text: string): readonly string[] {
    const keys = (this.#owners.get(text) ?? []).flatMap(
      ({ uid, name }) => this.#byUid.get(uid) ?? this.#byName.get(name) ?? [],
    );
    return [...new Set(keys)];
  }
}

function rankOf(ranks: Ranks, text: string): number {
  return ranks.get(text) ?? firstRank.readable;
}
