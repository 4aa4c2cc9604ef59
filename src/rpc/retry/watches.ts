import { equalBytes, toHex } from '../../base/bytes.js';
import { type Cancel, type Clock, pause } from '../../base/clock.js';
import { isVoidToken, KeychainError } from '../../base/errors.js';
import { checkedSize, measure } from '../../base/message-check.js';
import type { Random } from '../../base/random.js';
import { type WatchRequest, type WatchResponse, WatchStart } from '../../gen/keychaindb/v1/kv.js';
import type { Channel, ChannelHandler } from '../streams/channel.js';
import { fromOperationError } from '../streams/operation-error.js';
import type { WatchMemory } from '../streams/send-window.js';
import { type WatchPart, WholeRevisions } from '../streams/watch-parts.js';
import { Backoff } from './backoff.js';
import { LagReports } from './lag-reports.js';

/*
 * Watches that outlive the process that serves them, for a proxy toward nodes and for our client toward proxies. All that is kept for a
 * watch is the first revision that its reader lacks (R24). So a lost stream, a slow reader and a refused token have the same remedy: the
 * watch is cancelled, and begins again at that revision under a new id. Late messages for the old id are ignored.
 *
 * Revisions count only within a cluster, and another one may have taken over the addresses. So a watch is tied to the cluster of its
 * revisions, and ends at a proxy that names another one. A proxy never changes its cluster, so nodes name none.
 */

/** What one watch tells its reader. */
export interface WatchReader {
  /** host:port, for the audit log of a proxy and its list of watches. */
  readonly clientAddress?: string | undefined;
  /**
   * The reader doesn't keep up: it gets nothing more until `resume` is called.
   * @param changes those that it would get now; absent: the watch is about to begin again
   */
  isFull(changes?: WatchResponse['changes']): boolean;
  /** The age of the oldest change that it was told, and has not handled; 0: there is none. Absent: unknown. */
  unreadMs?(): number;
  /** Every change through this revision; only whole revisions come. */
  tell(changes: WatchResponse['changes'], revision: number): void;
  /** The watch is over. */
  refuse(error: KeychainError): void;
}

export interface OpenWatch {
  /** The reader has caught up. */
  resume(): void;
  /**
   * Asks how far the watch has come. The revision is at least that of every write that was acknowledged before, at any node (R21).
   * @param told called once, when the reader has every change through the revision; never if the watch ends before
   */
  askProgress(told: (revision: number) => void): void;
  close(): void;
}

/** The login of a watch that may outlive its token. */
export interface WatchLogin {
  token(): string | undefined;
  /** Logs in again after this refusal of a token. Rejects with the error that ends the watch. */
  renewToken(
    refusal: KeychainError,
    refused: string | undefined,
    stillWaits: () => boolean,
  ): Promise<unknown>;
}

/** Opens watches that outlive the processes that serve them. */
export interface Watching {
  open(start: WatchStart, reader: WatchReader): OpenWatch;
}

/** The watches that a proxy serves, in all its APIs. */
export interface ClientWatches extends Watching {
  readonly memory: WatchMemory;
}

export interface ListedWatch {
  readonly start: WatchStart;
  /** Its reader is slow, or no process serves it. */
  readonly isPaused: boolean;
  /** For how long its reader has not caught up; 0: it keeps up. */
  readonly stalledMs: number;
  readonly clientAddress: string | undefined;
}

/** The cluster that a client has heard from last, on any stream. */
export interface LastCluster {
  id: Uint8Array | undefined;
}

export interface ResumingWatchesOptions {
  /** A watch from a given revision is tied to it: the revision comes from an earlier answer. */
  readonly lastCluster?: LastCluster | undefined;
  readonly clock: Clock;
  readonly random: Random;
  /** Opens a stream to a process that serves watches. Undefined: none is known now; call `connect` when one is. */
  dial(handler: ChannelHandler<WatchResponse>): Channel<WatchRequest> | undefined;
  /** The stream was lost: the next one goes to another process. */
  lost(): void;
  /** The other end is a proxy, which is told of slow readers. */
  readonly reportsLags?: boolean;
  /** Uses a token, so that it stays valid (R29): no node knows of a paused watch. */
  readonly useToken?: ((token: string) => void) | undefined;
}

interface Watch {
  readonly start: WatchStart;
  readonly reader: WatchReader;
  readonly login: WatchLogin | undefined;
  /** The token that was sent last. */
  token: string | undefined;
  /** Monotonic milliseconds of the last renewal, and how many tokens in a row were refused soon after theirs. */
  renewedAt: number;
  earlyRefusals: number;
  isRenewing: boolean;
  /** The first revision that the reader lacks; 0: the watch begins "now", and nobody has said yet when that is. */
  next: number;
  /** The cluster in which `next` counts; undefined: none is known yet. */
  clusterId: Uint8Array | undefined;
  /** The id on the present stream; 0: the watch isn't there. */
  id: number;
  /** Monotonic milliseconds at which its reader was first full, until the watch has caught up. */
  behindSince: number | undefined;
  /** A process has accepted the watch. */
  isAccepted: boolean;
  parts: WholeRevisions;
  /** Requests for progress: on their way on the present stream, and those that wait for an answer to the former. */
  asked: Told[];
  toAsk: Told[];
}

type Told = (revision: number) => void;

/** Watches that begin with one message, and watches that end. Requests for progress all go in one, so that they get one answer. */
const askedMax = 256;
/** Bytes of one watch, and of the watches after which a message ends. */
const askedBytesMax = 1 << 20;
/** A client that reads at full speed also falls behind during a burst, but for a shorter time. */
const stalledMsMin = 2_000;
/** Milliseconds between two uses of the tokens of paused watches. */
const useTokensMs = 1_000;
/** If so many tokens in a row are refused within this time, another one would not help. */
const earlyRefusalsMax = 3;
/** Each revocation or new key may end the token that the former one has caused. */
const voidTokensMax = 60;
const earlyMs = 1_000;
/** A node revokes a token when it stages the change (R28). A login at another node gives a void one until the change has arrived there. */
const revokedPauseMs = 1_000;

/** Such a watch would end the stream of all watches, and each stream after it. */
function whyUnsendable(start: WatchStart): KeychainError | undefined {
  const bytes = measure(WatchStart, start);
  if (typeof bytes !== 'number') return bytes;
  if (bytes <= askedBytesMax) return undefined;
  const message = `the keys and the token of the watch have about ${bytes} bytes and the limit is ${askedBytesMax}`;
  return new KeychainError('KEY_TOO_LARGE', message, {
    limit: String(askedBytesMax),
    actual: String(bytes),
  });
}

/** COMPACTED, since the remedy is the same, and readers know it. */
function whyForeign(
  { clusterId: own, next }: Watch,
  met: Uint8Array | undefined,
): KeychainError | undefined {
  if (own === undefined || met === undefined || own === met || equalBytes(own, met))
    return undefined;
  const message = `revision ${next} is of cluster ${toHex(own)}, and the endpoint now serves cluster ${toHex(met)}: read the keys again, and watch from their revision`;
  return new KeychainError('COMPACTED', message);
}

/** Many watches on one stream. */
export class ResumingWatches implements Watching {
  readonly #options: ResumingWatchesOptions;
  readonly #watches = new Set<Watch>();
  /** The watches on the present stream. */
  readonly #byId = new Map<number, Watch>();
  /** These are to begin on the present stream. */
  readonly #starts = new Set<Watch>();
  /** These were resumed in this turn. */
  readonly #resumed = new Set<Watch>();
  /** Watches on the present stream that are to tell their progress. */
  readonly #progress = new Set<Watch>();
  /** Ids on the present stream that are to end. */
  #cancels: number[] = [];
  #nextId = 1;
  #channel: Channel<WatchRequest> | undefined;
  /** The cluster that the present stream has named. */
  #clusterId: Uint8Array | undefined;
  /** The stream that `#ask` waits for. */
  #busy: Channel<WatchRequest> | undefined;
  readonly #backoff = new Backoff();
  readonly #lags: LagReports<Watch> | undefined;
  #cancelTimer: Cancel | undefined;
  #cancelTokenUse: Cancel | undefined;
  /** Set when this end is closed: why later watches are refused. */
  #closed: KeychainError | undefined;
  /** Changes that readers were told of: each counts once for each reader. */
  events = 0;

  constructor(options: ResumingWatchesOptions) {
    this.#options = options;
    if (options.reportsLags)
      this.#lags = new LagReports({
        clock: options.clock,
        watches: this.#watches,
        behindMsOf: (watch) => this.#behindMsOf(watch),
        send: () => this.#ask(),
      });
  }

  get count(): number {
    return this.#watches.size;
  }

  /** Watches whose readers are slow, or that no process serves. */
  get behind(): number {
    let count = 0;
    for (const { isPaused, stalledMs } of this.list()) count += Number(isPaused || stalledMs > 0);
    return count;
  }

  *list(): Iterable<ListedWatch> {
    for (const watch of this.#watches) {
      const { start, id, reader } = watch;
      const behindMs = this.#behindMsOf(watch);
      const stalledMs = behindMs < stalledMsMin ? 0 : Math.round(behindMs);
      yield { start, isPaused: id === 0, stalledMs, clientAddress: reader.clientAddress };
    }
  }

  #behindMsOf({ behindSince, reader }: Watch): number {
    const pausedMs = behindSince === undefined ? 0 : this.#options.clock.monotonic() - behindSince;
    return Math.max(pausedMs, reader.unreadMs?.() ?? 0);
  }

  open(start: WatchStart, reader: WatchReader, login?: WatchLogin): OpenWatch {
    const watch: Watch = {
      start,
      reader,
      login,
      token: undefined,
      renewedAt: Number.NEGATIVE_INFINITY,
      earlyRefusals: 0,
      isRenewing: false,
      next: start.revision,
      clusterId: start.revision === 0 ? undefined : this.#options.lastCluster?.id,
      id: 0,
      behindSince: undefined,
      parts: new WholeRevisions(),
      asked: [],
      toAsk: [],
      isAccepted: false,
    };
    const refusal = this.#closed ?? whyUnsendable(start);
    if (refusal !== undefined) queueMicrotask(() => reader.refuse(refusal));
    else {
      this.#watches.add(watch);
      this.#begin([watch]);
    }
    return {
      resume: () => {
        if (!this.#watches.has(watch) || watch.id !== 0) return;
        if (this.#resumed.size === 0) queueMicrotask(() => this.#beginResumed());
        this.#resumed.add(watch);
      },
      askProgress: (told) => {
        watch.toAsk.push(told);
        this.#askProgress(watch);
      },
      close: () => {
        this.#watches.delete(watch);
        this.#leave(watch);
        if (this.#watches.size === 0) this.#hangUp('no watch is left');
      },
    };
  }

  /** Dials if there are watches, and no stream. */
  connect(): void {
    const isIdle = this.#channel === undefined && this.#cancelTimer === undefined;
    if (!isIdle || this.#watches.size === 0) return;
    let channel: Channel<WatchRequest> | undefined;
    channel = this.#options.dial({
      message: (response) => {
        if (this.#channel === channel) this.#heard(response);
      },
      // A channel may close before `dial` has returned it.
      closed: () => queueMicrotask(() => this.#lost(channel)),
    });
    this.#channel = channel;
    if (channel === undefined) return;
    // A proxy lists a watch only after its start.
    const isWanted = ({ reader }: Watch): boolean => this.#lags !== undefined || !reader.isFull();
    this.#begin([...this.#watches].filter(isWanted));
  }

  /** The present process serves no longer: another one goes on. */
  move(reason: string): void {
    this.#hangUp(reason);
    this.connect();
  }

  /** Ends all watches. */
  close(error: KeychainError): void {
    this.#closed = error;
    this.#cancelTimer?.();
    this.#cancelTokenUse?.();
    const watches = [...this.#watches];
    this.#watches.clear();
    this.#hangUp(error.message);
    for (const { reader } of watches) reader.refuse(error);
  }

  /** The watch that lacks the oldest change comes first, so the watches of a slow reader take turns. */
  #beginResumed(): void {
    const paused = [...this.#resumed].filter((watch) => this.#watches.has(watch) && watch.id === 0);
    this.#resumed.clear();
    this.#begin(paused.sort((a, b) => a.next - b.next));
  }

  #begin(watches: readonly Watch[]): void {
    if (this.#channel === undefined) {
      this.connect();
      return;
    }
    for (const watch of watches) {
      this.#cancelPaused(watch);
      if (!watch.isRenewing) this.#starts.add(watch);
    }
    this.#ask();
  }

  /** Sends one message at a time: a message for each watch of a burst would be too much for the stream. */
  #ask(): void {
    const channel = this.#channel;
    const isAsking = (): boolean =>
      this.#starts.size + this.#cancels.length + this.#progress.size + (this.#lags?.due ?? 0) > 0;
    while (channel?.isClosed === false && isAsking()) {
      if (channel.queued > 0) {
        this.#askLater(channel);
        return;
      }
      const cancel = this.#cancels.splice(0, askedMax);
      // If the message is lost, everything is asked for again on the next stream.
      const start = this.#nextStarts();
      const lags = this.#lags?.next(askedMax);
      for (const { id, paused } of lags?.watches ?? []) if (paused) cancel.push(id);
      if (!channel.send({ start, cancel, progress: this.#nextProgress(), ...(lags && { lags }) }))
        channel.close('it takes no message');
    }
  }

  #askLater(channel: Channel<WatchRequest>): void {
    if (this.#busy === channel) return;
    this.#busy = channel;
    void channel.drained().then(() => {
      if (this.#busy !== channel) return;
      this.#busy = undefined;
      this.#ask();
    });
  }

  #nextStarts(): readonly WatchStart[] {
    const starts: WatchStart[] = [];
    let bytes = 0;
    for (const watch of this.#starts) {
      if (starts.length === askedMax || bytes > askedBytesMax) break;
      bytes += checkedSize(WatchStart, watch.start);
      this.#starts.delete(watch);
      watch.id = this.#nextId;
      this.#nextId += 1;
      watch.parts = new WholeRevisions();
      this.#byId.set(watch.id, watch);
      const token = watch.login === undefined ? watch.start.token : watch.login.token();
      watch.token = token;
      // This replaces the mark in `start`: a client can't mark its own watch as resumed through a proxy.
      const resumed = watch.isAccepted || undefined;
      starts.push({ ...watch.start, id: watch.id, revision: watch.next, token, resumed });
      if (watch.toAsk.length > 0) this.#progress.add(watch);
      this.#lags?.started(watch);
    }
    return starts;
  }

  /** One request of a watch is on its way at a time: so its answer is clear. */
  #askProgress(watch: Watch): void {
    if (watch.id === 0 || watch.asked.length > 0 || watch.toAsk.length === 0) return;
    if (this.#progress.size === 0) queueMicrotask(() => this.#ask());
    this.#progress.add(watch);
  }

  #nextProgress(): readonly number[] {
    const ids: number[] = [];
    for (const watch of this.#progress) {
      this.#progress.delete(watch);
      [watch.asked, watch.toAsk] = [watch.toAsk, []];
      ids.push(watch.id);
    }
    return ids;
  }

  /** The watch is on no stream: its requests for progress go to the next one. */
  #take(watch: Watch): void {
    watch.id = 0;
    this.#progress.delete(watch);
    [watch.asked, watch.toAsk] = [[], [...watch.asked, ...watch.toAsk]];
  }

  /** The other process sends nothing more for this watch. */
  #leave(watch: Watch): void {
    this.#starts.delete(watch);
    this.#cancelPaused(watch);
    if (this.#byId.delete(watch.id)) {
      this.#cancels.push(watch.id);
      this.#take(watch);
    }
    this.#ask();
  }

  /** The reader is full. An answer about progress shows when the watch has caught up again. */
  #pause(watch: Watch): void {
    if (watch.behindSince === undefined) watch.toAsk.push(() => (watch.behindSince = undefined));
    watch.behindSince ??= this.#options.clock.monotonic();
    if (this.#lags === undefined) {
      this.#leave(watch);
      return;
    }
    this.#lags.paused(watch);
    this.#byId.delete(watch.id);
    this.#take(watch);
    this.#ask();
  }

  #cancelPaused(watch: Watch): void {
    const id = this.#lags?.takePaused(watch);
    if (id !== undefined) this.#cancels.push(id);
  }

  #heard({ ids, error, clusterId, ...part }: WatchResponse): void {
    const { lastCluster } = this.#options;
    this.#clusterId ??= clusterId;
    if (lastCluster !== undefined && clusterId !== undefined) lastCluster.id = clusterId;
    const refusal = error && fromOperationError(error);
    if (refusal?.status === 'UNAVAILABLE') {
      // The process is about to stop.
      this.#channel?.close(refusal.message);
      return;
    }
    for (const id of ids) {
      const watch = this.#byId.get(id);
      // The reader has ended the watch meanwhile.
      if (watch === undefined) continue;
      if (refusal === undefined) this.#tell(watch, part);
      else void this.#refused(watch, refusal);
    }
  }

  /** Ends the watch, unless a new token helps. */
  async #refused(watch: Watch, refusal: KeychainError): Promise<void> {
    const { clock } = this.#options;
    this.#byId.delete(watch.id);
    this.#take(watch);
    const isEarly = clock.monotonic() - watch.renewedAt < earlyMs;
    watch.earlyRefusals = isEarly && !watch.isAccepted ? watch.earlyRefusals + 1 : 0;
    watch.isRenewing = true;
    try {
      const isVoid = isVoidToken(refusal.reason);
      const refusalsMax = isVoid ? voidTokensMax : earlyRefusalsMax;
      if (watch.login === undefined || watch.earlyRefusals >= refusalsMax) throw refusal;
      if (isEarly && isVoid) await pause(clock, revokedPauseMs);
      await watch.login.renewToken(refusal, watch.token, () => this.#watches.has(watch));
    } catch (thrown) {
      if (this.#watches.delete(watch)) watch.reader.refuse(KeychainError.from(thrown));
      return;
    }
    watch.isRenewing = false;
    watch.isAccepted = false;
    watch.renewedAt = clock.monotonic();
    if (this.#watches.has(watch)) this.#begin([watch]);
  }

  #tell(watch: Watch, part: WatchPart): void {
    const { reader, parts } = watch;
    const next = part.revision + 1;
    this.#backoff.reset();
    const foreign = whyForeign(watch, this.#clusterId);
    if (foreign !== undefined) {
      this.#watches.delete(watch);
      this.#leave(watch);
      reader.refuse(foreign);
      return;
    }
    watch.clusterId = this.#clusterId ?? watch.clusterId;
    watch.isAccepted = true;
    if (reader.isFull(part.changes)) {
      // The watch lacks nothing before these changes, so a compaction up to there does not end it.
      // A reader may wait for a message without changes, though: it comes again if the watch stays where it was.
      watch.next = part.changes[0]?.revision ?? (watch.next || next);
      this.#pause(watch);
      if (watch.token !== undefined) this.#useTokensSoon();
      return;
    }
    const whole = parts.take(part);
    watch.next = next;
    this.events += whole.length;
    if (part.progress !== true || whole.length > 0) reader.tell(whole, part.revision);
    if (part.progress !== true) return;
    const { asked } = watch;
    watch.asked = [];
    for (const told of asked) told(part.revision);
    this.#askProgress(watch);
  }

  #useTokensSoon(): void {
    const { clock, useToken } = this.#options;
    if (useToken === undefined) return;
    this.#cancelTokenUse ??= clock.after(useTokensMs, () => {
      this.#cancelTokenUse = undefined;
      const tokens = new Set<string>();
      for (const { id, token } of this.#watches) {
        if (id === 0 && token !== undefined) tokens.add(token);
      }
      for (const token of tokens) useToken(token);
      if (tokens.size > 0) this.#useTokensSoon();
    });
  }

  #hangUp(reason: string): void {
    const channel = this.#channel;
    this.#forget();
    channel?.close(reason);
  }

  #forget(): void {
    this.#channel = undefined;
    this.#clusterId = undefined;
    for (const watch of this.#byId.values()) this.#take(watch);
    this.#byId.clear();
    this.#starts.clear();
    this.#cancels = [];
    this.#lags?.clear();
  }

  #lost(channel: Channel<WatchRequest> | undefined): void {
    if (channel === undefined || this.#channel !== channel) return;
    this.#forget();
    this.#options.lost();
    const { clock, random } = this.#options;
    this.#cancelTimer = clock.after(this.#backoff.next(random), () => {
      this.#cancelTimer = undefined;
      this.connect();
    });
  }
}
