import { isVoidToken, type KeychainError } from '../../base/errors.js';
import type { ResponseHeader } from '../../gen/etcdserverpb/header.js';
import { type WatchCreateRequest, WatchResponse } from '../../gen/etcdserverpb/watch.js';
import type { KeyChange, WatchStart } from '../../gen/keychaindb/v1/kv.js';
import type { Event } from '../../gen/mvccpb/kv.js';
import type { OpenWatch, Watching, WatchReader } from '../../rpc/retry/watches.js';
import { onceForItems, sharingList, unsharedBytesMax } from '../../rpc/streams/shared-encoding.js';
import { byRevision, bytesOfChanges, partsOf } from '../../rpc/streams/watch-parts.js';
import {
  deferredAnswers,
  fullBytesOf,
  isDeferred,
  type PreviousValues,
} from './deferred-events.js';
import { isAboutUser, refusalText, resumedAfter, toEtcdError } from './errors.js';
import { eventOf } from './keys.js';
import type { Positioned } from './stream-progress.js';
import type { WatchSender } from './watch-sender.js';

/** More revisions of one commit share an answer, as for a client of etcd that lags: each answer costs both sides more than an event. */
const revisionsAloneMax = 3;

export interface WatcherOptions {
  readonly id: string;
  readonly request: Pick<WatchCreateRequest, 'fragment'>;
  readonly watches: Watching;
  readonly clientAddress?: string | undefined;
  /** Names the first revision that the client wants. */
  readonly start: WatchStart;
  /** The newest revision when the watch began. */
  readonly newest: number;
  readonly sender: WatchSender;
  /** Present if `start` lets the node defer them. */
  readonly previousValues?: PreviousValues | undefined;
  header(revision: number): ResponseHeader;
  /** The client may resume the watch behind this revision. */
  sent(revision: number): void;
  /** The watch is over. */
  ended(): void;
  /** This process serves no watches any more. */
  lost(error: Error): void;
}

/** Tells a client of the changes for one watch. */
export class Watcher implements WatchReader, Positioned {
  readonly first: number;
  position: number;
  readonly #options: WatcherOptions;
  readonly #open: OpenWatch;
  readonly #past = new PastChanges();
  /** Events were sent since the last call of `notify`. */
  #isBusy = false;
  #isNotifying = false;
  #awaitsPresent = false;

  constructor(options: WatcherOptions) {
    this.#options = options;
    this.first = options.start.revision;
    this.position = this.first - 1;
    this.#open = options.watches.open(options.start, this);
  }

  get clientAddress(): string | undefined {
    return this.#options.clientAddress;
  }

  askProgress(told: (revision: number) => void): void {
    this.#open.askProgress((revision) => {
      this.#reach(revision);
      told(revision);
    });
  }

  close(): void {
    this.#takePast();
    this.#open.close();
  }

  /** A message without changes only moves the position, so it never pauses the watch. */
  isFull(changes?: readonly KeyChange[]): boolean {
    const { sender } = this.#options;
    if (!sender.isFull || changes === undefined || changes.length === 0) return false;
    return !sender.admits(this, bytesOfChanges(changes));
  }

  /** The client has caught up. */
  resume(): void {
    this.#open.resume();
  }

  /** Changes from before the watch come together; after them, each revision has an answer of its own, unless many come at once. */
  tell(changes: readonly KeyChange[], revision: number): void {
    const live = changes.findIndex((change) => change.revision > this.#options.newest);
    if (live !== 0) this.#gather(live < 0 ? changes : changes.slice(0, live));
    if (revision < this.#options.newest) {
      if (!this.#past.isEmpty) this.#awaitPresent();
      return;
    }
    this.#reach(revision);
    if (live >= 0) this.#sendLive(live === 0 ? changes : changes.slice(live));
  }

  #gather(changes: readonly KeyChange[]): void {
    const { newest, sender } = this.#options;
    const { bytes } = this.#past;
    for (const past of this.#past.add(changes)) this.#send(past, newest);
    if (!sender.gather(this.#past.bytes - bytes)) this.#sendPast();
  }

  /** The changes of the past wait for the end of the replay. A node skips its marks on a full stream, but never an answer. */
  #awaitPresent(): void {
    if (this.#awaitsPresent) return;
    this.#awaitsPresent = true;
    this.askProgress(() => undefined);
  }

  #sendLive(changes: readonly KeyChange[]): void {
    const revisions = byRevision(changes);
    if (revisions.length <= revisionsAloneMax) {
      for (const each of revisions) this.#send(each.changes, each.revision);
      return;
    }
    const many = new PastChanges();
    for (const answer of [...many.add(changes), many.take()]) {
      this.#send(answer, answer.at(-1)?.revision ?? 0);
    }
  }

  /** No more changes through this revision will come, so none waits for others any longer. */
  #reach(revision: number): void {
    this.#sendPast();
    this.position = Math.max(this.position, revision);
  }

  #sendPast(): void {
    if (!this.#past.isEmpty) this.#send(this.#takePast(), this.#options.newest);
  }

  #takePast(): readonly KeyChange[] {
    this.#options.sender.gather(-this.#past.bytes);
    return this.#past.take();
  }

  /** The changes that the client wants may not be there any more. Then the answer names the first revision that is. */
  refuse(error: KeychainError): void {
    const { id, header, sender, ended, lost } = this.#options;
    // A void token ends all watches of the stream alike. The token was valid when they began, so the client resumes them, and logs in again.
    const isVoid = isVoidToken(error.reason);
    if (error.status === 'UNAVAILABLE' || isVoid) {
      lost(isVoid ? resumedAfter(toEtcdError(error)) : error);
      return;
    }
    this.#takePast();
    const canceled = { ...answerOf(header(0), id), canceled: true };
    if (error.reason === 'COMPACTED') {
      sender.send({ ...canceled, compactRevision: Number(error.metadata['historyFrom'] ?? 0) });
    } else {
      const cancelReason = isAboutUser(error) ? refusalText(error) : toEtcdError(error).message;
      sender.send({ ...canceled, cancelReason });
    }
    ended();
  }

  /** Tells the client how far the watch has come, unless it had events since the last call. */
  notify(): void {
    const { id, header, sender, sent } = this.#options;
    const isQuiet = !this.#isBusy && !this.#isNotifying;
    this.#isBusy = false;
    if (!isQuiet) return;
    this.#isNotifying = true;
    this.askProgress((revision) => {
      this.#isNotifying = false;
      sent(revision);
      sender.send(answerOf(header(revision), id));
    });
  }

  #send(changes: readonly KeyChange[], revision: number): void {
    const { id, request, header, sender, sent, previousValues } = this.#options;
    this.#isBusy = true;
    sent(changes.at(-1)?.revision ?? 0);
    if (previousValues !== undefined && changes.some(isDeferred)) {
      const answer = answerOf(header(revision), id);
      for (const message of deferredAnswers(answer, changes, previousValues, request.fragment))
        sender.send(message, message.bytes);
      return;
    }
    const bytes = bytesOfChanges(changes);
    if (!request.fragment || bytes <= fragmentBytesMax) {
      const events = bytes > unsharedBytesMax ? sharedEvents(changes) : changes.map(eventOf);
      sender.send(answerOf(header(revision), id, events), bytes);
      return;
    }
    for (const part of fragmentsOf(answerOf(header(revision), id), changes))
      sender.send(part, bytes);
  }
}

/** Revisions in one answer, as in etcd. */
const revisionsMax = 1_000;
/** Bytes of changes in one answer; one revision may exceed this. Many clients take at most 4 MiB. */
const bytesMax = 3 << 20;

/** Gathers the changes from before a watch began, so that they go out in few answers. */
export class PastChanges {
  #changes: KeyChange[] = [];
  #revisions = 0;
  #bytes = 0;

  get isEmpty(): boolean {
    return this.#changes.length === 0;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Adds whole revisions. Returns the answers that are full now. */
  add(changes: readonly KeyChange[]): readonly (readonly KeyChange[])[] {
    const full: (readonly KeyChange[])[] = [];
    for (const group of byRevision(changes)) {
      const bytes = group.changes.reduce((sum, change) => sum + fullBytesOf(change), 0);
      const isFull = this.#revisions === revisionsMax || this.#bytes + bytes > bytesMax;
      if (isFull && !this.isEmpty) full.push(this.take());
      for (const change of group.changes) this.#changes.push(change);
      this.#revisions += 1;
      this.#bytes += bytes;
    }
    return full;
  }

  take(): readonly KeyChange[] {
    const changes = this.#changes;
    [this.#changes, this.#revisions, this.#bytes] = [[], 0, 0];
    return changes;
  }
}

/** Bytes of changes in a message, if the client takes answers in parts. */
const fragmentBytesMax = 3 << 19;

export function answerOf(
  header: ResponseHeader | undefined,
  watchId: string,
  events: readonly Event[] = [],
): WatchResponse {
  return {
    header,
    watchId,
    created: false,
    canceled: false,
    compactRevision: 0,
    cancelReason: '',
    fragment: false,
    events,
  };
}

const sharedEvents = onceForItems((changes: readonly KeyChange[]) => changes.map(eventOf));

export const watchResponsePieces = sharingList(WatchResponse, 'events', bytesOfEvent);

/** Bytes of an encoded event besides its key and its values, about. */
const eventBytes = 32;

function bytesOfEvent({ kv, prevKv }: Event): number {
  return eventBytes + (kv?.key.length ?? 0) + (kv?.value.length ?? 0) + (prevKv?.value.length ?? 0);
}

/** Cuts an answer between its events. All parts but the last say that another one follows. */
export function fragmentsOf(
  answer: Omit<WatchResponse, 'events'>,
  changes: readonly KeyChange[],
): readonly WatchResponse[] {
  const parts = partsOf({ changes, revision: 0 }, fragmentBytesMax);
  return parts.map((part, at) => ({
    ...answer,
    events: sharedEvents(part.changes),
    fragment: at < parts.length - 1,
  }));
}
