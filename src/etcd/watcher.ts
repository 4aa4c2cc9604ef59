import type { KeychainError } from '../base/errors.js';
import type { ResponseHeader } from '../gen/etcdserverpb/header.js';
import type { WatchCreateRequest, WatchResponse } from '../gen/etcdserverpb/watch.js';
import type { KeyChange, WatchStart } from '../gen/keychaindb/v1/kv.js';
import type { OpenWatch, Watching, WatchReader } from '../retry/watches.js';
import { byRevision, bytesOfChange } from '../wire/watch-parts.js';
import { toEtcdError } from './errors.js';
import { PastChanges } from './past-changes.js';
import type { Positioned } from './stream-progress.js';
import { eventOf, fragmentsOf, plainAnswer } from './watch-events.js';
import { isAboutUser, refusalText } from './watch-permission.js';
import type { WatchSender } from './watch-sender.js';

/** If more revisions come at once, they go out in few answers, as etcd sends them to a client that lags behind. */
const revisionsAloneMax = 100;

export interface WatcherOptions {
  readonly id: string;
  readonly request: Pick<WatchCreateRequest, 'fragment'>;
  readonly watches: Watching;
  /** Names the first revision that the client wants. */
  readonly start: WatchStart;
  /** The newest revision when the watch began. */
  readonly newest: number;
  readonly sender: WatchSender;
  header(revision: number): ResponseHeader;
  /** The client may resume the watch behind this revision. */
  sent(revision: number): void;
  /** The watch is over. */
  ended(): void;
  /** This process serves no watches any more. */
  lost(error: KeychainError): void;
}

function reasonOf(error: KeychainError): string {
  return isAboutUser(error) ? refusalText(error) : toEtcdError(error).message;
}

/** Tells a client of the changes for one watch. */
export class Watcher implements WatchReader, Positioned {
  readonly first: number;
  position: number;
  readonly watch: Pick<OpenWatch, 'askProgress' | 'close'>;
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
    const open = options.watches.open(options.start, this);
    this.#open = open;
    this.watch = {
      askProgress: (told) =>
        open.askProgress((revision) => {
          this.#reach(revision);
          told(revision);
        }),
      close: () => {
        this.#takePast();
        open.close();
      },
    };
  }

  /** A message without changes only moves the position, so it never pauses the watch. */
  isFull(changes?: readonly KeyChange[]): boolean {
    if (changes === undefined || changes.length === 0) return false;
    const bytes = changes.reduce((sum, change) => sum + bytesOfChange(change), 0);
    return !this.#options.sender.admits(this, bytes);
  }

  /** The client has caught up. */
  resume(): void {
    this.#open.resume();
  }

  /** Changes from before the watch come together; after them, each revision has an answer of its own, unless very many come at once. */
  tell(changes: readonly KeyChange[], revision: number): void {
    const { newest, sender } = this.#options;
    const live = changes.findIndex((change) => change.revision > newest);
    const { bytes } = this.#past;
    for (const past of this.#past.add(live < 0 ? changes : changes.slice(0, live))) {
      this.#send(past, newest);
    }
    if (!sender.gather(this.#past.bytes - bytes)) this.#sendPast();
    if (revision < newest) {
      if (!this.#past.isEmpty) this.#awaitPresent();
      return;
    }
    this.#reach(revision);
    if (live >= 0) this.#sendLive(changes.slice(live));
  }

  /** The changes of the past wait for the end of the replay. A node skips its marks on a full stream, but never an answer. */
  #awaitPresent(): void {
    if (this.#awaitsPresent) return;
    this.#awaitsPresent = true;
    this.watch.askProgress(() => undefined);
  }

  #sendLive(changes: readonly KeyChange[]): void {
    const revisions = byRevision(changes).map((revision) => revision.changes);
    const many = new PastChanges();
    const answers =
      revisions.length > revisionsAloneMax ? [...many.add(changes), many.take()] : revisions;
    for (const answer of answers) this.#send(answer, answer.at(-1)?.revision ?? 0);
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
    // A void token ends all watches of the stream alike, and after the end of its stream a client logs in again.
    const isVoid = error.reason === 'TOKEN_REVOKED' || error.reason === 'TOKEN_INVALID';
    if (error.status === 'UNAVAILABLE' || isVoid) {
      lost(error);
      return;
    }
    this.#takePast();
    const isCompacted = error.reason === 'COMPACTED';
    sender.send({
      ...{ ...plainAnswer, header: header(0), watchId: id, canceled: true },
      compactRevision: isCompacted ? Number(error.metadata['historyFrom'] ?? 0) : 0,
      cancelReason: isCompacted ? '' : reasonOf(error),
    });
    ended();
  }

  /** Tells the client how far the watch has come, unless it had events since the last call. */
  notify(): void {
    const { id, header, sender, sent } = this.#options;
    const isQuiet = !this.#isBusy && !this.#isNotifying;
    this.#isBusy = false;
    if (!isQuiet) return;
    this.#isNotifying = true;
    this.watch.askProgress((revision) => {
      this.#isNotifying = false;
      sent(revision);
      sender.send({ ...plainAnswer, header: header(revision), watchId: id });
    });
  }

  #send(changes: readonly KeyChange[], revision: number): void {
    const { id, request, header, sender, sent } = this.#options;
    this.#isBusy = true;
    sent(changes.at(-1)?.revision ?? 0);
    const answer: WatchResponse = { ...plainAnswer, header: header(revision), watchId: id };
    const bytes = changes.reduce((sum, change) => sum + bytesOfChange(change), 0);
    if (!request.fragment) sender.send({ ...answer, events: changes.map(eventOf) }, bytes);
    else for (const part of fragmentsOf(answer, changes)) sender.send(part, bytes);
  }
}
