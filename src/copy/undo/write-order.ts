import { keyText } from '../../base/key-text.js';
import { identityOf, type ObjectIdentity } from '../../base/kubernetes-object.js';

/*
 * The order in which an undo writes objects of Kubernetes, so that the controllers can keep running. The garbage collector deletes an
 * object whose owner is missing, so owners come first. The API server admits no new object to a namespace that is missing, so the Namespace
 * comes last: until then no controller can create a second ReplicaSet or Pod for one that is about to return. The owners of an encrypted
 * object are unknown, so it comes after the readable ones. All other keys are in the first wave.
 */

interface Write {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
  readonly present?: Uint8Array | undefined;
}

/** Levels of owners that are told apart. The bound also ends a circle of owners. */
const depthMax = 16;
const firstRank = { readable: 0, unreadable: 2 * depthMax, namespace: 4 * depthMax };
/** These own nothing, as a rule, so their order among each other does not matter. */
const ownsNothing = /\/(secrets|configmaps)\/[^/]+\/[^/]+$/;

export class WriteOrder {
  /** Unreadable objects that may own each other. */
  unordered = 0;
  /** All maps have the text of a key, and only objects of Kubernetes. */
  readonly #ranks = new Map<string, number>();
  readonly #owners = new Map<string, ObjectIdentity['owners']>();
  /** The objects that return. An unreadable one has no known uid, but its name ends its key. */
  readonly #byUid = new Map<string, string>();
  readonly #byName = new Map<string, string>();

  add({ key, value, present }: Write): void {
    const identity = value && identityOf(value);
    if (identity === undefined) return;
    const text = keyText(key);
    const isNamespace = /\/namespaces\/[^/]+$/.test(text);
    if (identity === 'unreadable') {
      if (present !== undefined) return;
      this.#ranks.set(text, isNamespace ? firstRank.namespace : firstRank.unreadable);
      if (isNamespace) return;
      this.#byName.set(text.slice(text.lastIndexOf('/') + 1), text);
      if (!ownsNothing.test(text)) this.unordered += 1;
      return;
    }
    if (identity.owners.length > 0) this.#owners.set(text, identity.owners);
    if (present !== undefined && Object(identityOf(present)).uid === identity.uid) return;
    this.#byUid.set(identity.uid, text);
    if (isNamespace && identity.kind === 'Namespace') this.#ranks.set(text, firstRank.namespace);
  }

  /** The objects that return with an owner to a namespace that exists. There the owner's controller may create others in their place. */
  get exposed(): number {
    const returning = [...this.#ranks].filter(([, rank]) => rank === firstRank.namespace);
    const closed = new Set(returning.map(([text]) => text.split('/').at(-1)));
    return [...this.#owners].filter(
      ([text, owners]) =>
        !closed.has(text.split('/').at(-2)) && owners.some(({ uid }) => this.#byUid.has(uid)),
    ).length;
  }

  /** For each wave, in their order: is this key in it? The first wave may be empty. Call it after the last `add`. */
  waves(): readonly ((key: Uint8Array) => boolean)[] {
    let ranks = this.#ranks;
    for (let depth = 0; depth < depthMax; depth += 1) {
      const raised = this.#raised(ranks);
      if (raised.length === 0) break;
      ranks = new Map([...ranks, ...raised]);
    }
    if (ranks.size === 0) return [() => true];
    return [...new Set([firstRank.readable, ...ranks.values()])]
      .sort((a, b) => a - b)
      .map((rank) => (key) => (ranks.get(keyText(key)) ?? firstRank.readable) === rank);
  }

  /** The objects that are not yet behind all their owners, with their new ranks. */
  #raised(ranks: ReadonlyMap<string, number>): readonly (readonly [string, number])[] {
    const rankOf = (text: string): number => ranks.get(text) ?? firstRank.readable;
    return [...this.#owners].flatMap(([text, owners]) => {
      const keys = owners.flatMap(
        ({ uid, name }) => this.#byUid.get(uid) ?? this.#byName.get(name) ?? [],
      );
      const rank = keys.reduce((most, owner) => Math.max(most, rankOf(owner) + 1), 0);
      return rank > rankOf(text) ? [[text, rank] as const] : [];
    });
  }
}
