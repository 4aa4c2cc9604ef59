import { Author, ChainRecord, type RequestId } from '../../../src/gen/keychaindb/v1/log.js';
import { writesOf } from '../../../src/model/operations/records.js';
import { check } from '../base/check.js';
import { requestName } from '../revisions/log-entry.js';
import type { Ghost, GhostEntry } from './ghost.js';

/** A client of the simulator. Its name is its address. */
export interface TrueClient {
  readonly address: string;
  /** Undefined: the cluster may need no users yet, so the entry may name one or not. */
  readonly user: string | undefined;
}

/** A1 to A3: every committed write names the client that sent it. The clients say what they send. */
export class AuthorWitness {
  readonly #byRequest = new Map<string, TrueClient>();
  /** Clients of etcd's API have no request ids. Their values are unique, but their deletions and leases are not. */
  readonly #byValue = new Map<string, TrueClient>();
  readonly #withoutIds = new Set<string | undefined>();
  /** The number of entries that are checked. */
  readonly #checked = new WeakMap<Ghost, number>();

  sends(client: TrueClient, request: RequestId): void {
    this.#byRequest.set(requestName(request), client);
  }

  /** @param value that only this client puts */
  sendsWithoutId(client: TrueClient, value?: string): void {
    this.#withoutIds.add(client.address);
    if (value !== undefined) this.#byValue.set(value, client);
  }

  check(ghost: Ghost): void {
    const { committed } = ghost;
    for (let at = this.#checked.get(ghost) ?? 0; at < committed.length; at += 1)
      this.#checkEntry(committed[at] as GhostEntry, at + 1);
    this.#checked.set(ghost, committed.length);
  }

  #checkEntry({ request, payload, author: bytes }: GhostEntry, index: number): void {
    const author = bytes && Author.decode(bytes);
    if (request === '') {
      check(author === undefined, 'authors', "the head's own entry names no client", {
        index,
        author,
      });
      return;
    }
    // A replay names etcd.
    if (author?.reason !== undefined) return;
    const client = this.#byRequest.get(request) ?? this.#clientOfValue(payload);
    const isTrue =
      client === undefined
        ? this.#withoutIds.size === 0 || this.#withoutIds.has(author?.address)
        : author?.address === client.address &&
          (client.user === undefined || author.user === client.user);
    check(isTrue, 'authors', 'a committed write names its true client', { index, author, client });
  }

  #clientOfValue(payload: Uint8Array): TrueClient | undefined {
    const { record } = ChainRecord.decode(payload);
    const value = record && writesOf(record)[0]?.value;
    return value && this.#byValue.get(Buffer.from(value).toString());
  }
}

/** A4: the author that a read shows to root is that of the entry. The entry of an old version may be compacted. */
export function checkShownAuthor(
  { committed }: Ghost,
  {
    revision,
    time,
    author,
  }: {
    readonly revision: number;
    readonly time?: number | undefined;
    readonly author?: Author | undefined;
  },
): void {
  const entry = committed.find((each) => each.revision === revision);
  if (time === undefined || entry === undefined) return;
  const { address, user } = Author.decode(entry.author ?? new Uint8Array());
  const isSame = author?.address === address && author?.user === user;
  check(isSame, 'authors', 'a version shows the author of its entry', {
    revision,
    author,
    address,
  });
}
