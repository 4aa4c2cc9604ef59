import { noBytes, toMapKey } from '../../base/bytes.js';
import { nextTurn } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { Operation, Served } from '../../gen/keychaindb/v1/kv.js';
import { type Claim, callerOf } from '../../model/auth/claim.js';
import { seesAuthors } from '../../model/operations/author.js';
import type { Found, KeyState } from '../../model/operations/key-state.js';
import { cheapBytesMax } from '../../model/operations/limits.js';
import { isForHead, isLocalRead, needsOf, operationOf } from '../../model/operations/lookup.js';
import type { Answer, AskedRead, KeyRead, StateRead } from '../../model/operations/operation.js';
import { keyReadVerbs } from '../../model/operations/standby.js';
import type { StateView } from '../../model/operations/state-read.js';
import { hasDoubts, partOfBackup } from '../protocol/divergence/doubts.js';
import type { Effect } from '../protocol/inputs.js';
import { parkedReadsMax } from '../protocol/limits.js';
import type { LeaseRequest, ReadRequest, Token } from '../protocol/messages.js';
import { oldestReadable, revisionAfter, revisionNow } from '../protocol/reads/read.js';
import { isConfirmed, isUpToDate, nextTicket } from '../protocol/reads/replica-reads.js';
import { originOfRevision, revisionAtTime } from '../store/entry-of-revision.js';
import { DecisionState, StoredState } from '../store/stored-state.js';
import { replaced } from '../store/version-store.js';
import { doubtAbout, doubtAboutKey, refusingDoubts } from './doubted-reads.js';
import type { Pending, PendingRequests, RequestParts } from './pending.js';

/** Reads of one key that wait for their value from the disk. */
export const loadingReadsMax = 16_384;
/** Whole states that are read at a time, since each holds a page in memory, and such reads that wait for their turn. */
const openStatesMax = 64;
const queuedStatesMax = 4_096;

interface PlannedRead extends ReadRequest {
  readonly plan: KeyRead | StateRead;
}

/** The reads of a node, between the edge and the core: the core names a revision, and the index has the data at that revision. */
export class Reads {
  /** Reads that wait for the disk, also after their deadline. */
  loading = 0;
  heldCount = 0;
  /** All reads so far. */
  taken = 0;
  /** Reads that `answerNow` has answered. */
  answeredNow = 0;
  /** Reads that have waited outside of the core: for the ticket of a replica, or together with another read. */
  waited = 0;
  readonly #parts: RequestParts;
  readonly #pending: PendingRequests;
  /** Strong reads at a replica, by rising ticket (R33). Their tokens are looked at only afterwards: the replica may not have the user yet. */
  readonly #held: { readonly ticket: number; readonly reads: Pending[] }[] = [];
  /** The deadlines of the reads of states that have their turn. */
  readonly #openStates = new Map<Token, number>();
  #queuedStates: PlannedRead[] = [];

  constructor(parts: RequestParts, pending: PendingRequests) {
    this.#parts = parts;
    this.#pending = pending;
  }

  /**
   * Answers a valid read of one key without a step of the core, if nothing has to be waited for: the read is clean, and its value is
   * small and in memory. Otherwise `take` must have the read, also to refuse it.
   * @param now read after the request was taken in (R4)
   * @param newest this node has named that revision in a strong read which began after this one had arrived (R21)
   * @returns `dirty` if the value is at hand, and the read of the newest revision must wait or is refused
   */
  answerNow(
    request: Operation,
    now: number,
    newest?: number,
  ): Answer | KeychainError | 'dirty' | undefined {
    const { state, versions } = this.#parts;
    const asked = request.operation as AskedRead;
    const plan = operationOf(asked).plan(asked.value);
    if (plan.type !== 'key' || hasDoubts(state)) return undefined;
    const claim = this.#claimOf(asked, request.token);
    const read = plannedRead(asked, plan, { token: 0, deadline: now, claim, ticket: undefined });
    const revision =
      newest === undefined ? revisionNow(state, read, now) : revisionAfter(state, read, newest);
    const at = revision ?? state.ledger.committedRevision;
    if (this.#whyUnreadable(read, at) !== undefined) return undefined;
    const stored = versions.index.find(read.key ?? toMapKey(plan.key), at);
    const bytesMax = Math.min(request.valueBytesMax ?? cheapBytesMax, cheapBytesMax);
    if (stored !== undefined && (stored.valueBytes > bytesMax || !versions.isCached(stored.ticket)))
      return undefined;
    if (revision === undefined) {
      const isOfNewest = read.withRevision && read.revision === 0 && !read.isLocal;
      return isOfNewest && isUpToDate(state, now) ? 'dirty' : undefined;
    }
    this.taken += 1;
    this.answeredNow += 1;
    if (newest !== undefined) this.waited += 1;
    return plan.answer(
      stored && versions.cachedObject(stored),
      this.#served(read, revision, false),
    );
  }

  /** Valid reads that came together. */
  take(reads: readonly Pending[]): void {
    this.taken += reads.length;
    if (!this.#parts.state.replica.isCurrent) {
      this.#begin(reads, undefined);
      return;
    }
    const strong = reads.filter(isStrong);
    if (strong.length < reads.length) {
      const others = reads.filter((read) => !isStrong(read));
      this.#begin(others, undefined);
    }
    if (strong.length > 0) this.#hold(strong);
  }

  #hold(reads: Pending[]): void {
    const { state, clock, give } = this.#parts;
    if (this.heldCount + reads.length > parkedReadsMax) {
      const message = `${parkedReadsMax} reads wait at the replica ${state.self.id} for a member`;
      for (const { token } of reads) this.#overloaded(token, message);
      return;
    }
    this.heldCount += reads.length;
    this.waited += reads.length;
    const ticket = nextTicket(state);
    const last = this.#held.at(-1);
    if (last?.ticket === ticket) last.reads.push(...reads);
    else {
      this.#held.push({ ticket, reads });
      give({ type: 'TicketTaken', now: clock.monotonic() });
    }
  }

  /** Begins the held reads that are confirmed; all, if the node is no current replica any more. */
  release(): void {
    const { state } = this.#parts;
    for (let [first] = this.#held; first !== undefined; [first] = this.#held) {
      if (state.replica.isCurrent && !isConfirmed(state, first.ticket)) return;
      this.#held.shift();
      this.heldCount -= first.reads.length;
      this.#begin(first.reads, first.ticket);
    }
  }

  #begin(taken: readonly Pending[], ticket: number | undefined): void {
    const { clock, give } = this.#parts;
    const reads: PlannedRead[] = [];
    const leases: LeaseRequest[] = [];
    for (const { token, deadline, request } of taken) {
      const asked = request.operation as AskedRead;
      const claim = this.#claimOf(asked, request.token);
      const plan = operationOf(asked).plan(asked.value);
      if (plan.type === 'leases') {
        leases.push({ token, deadline, claim, read: plan });
        continue;
      }
      const read = plannedRead(asked, plan, { token, deadline, claim, ticket });
      if (plan.type === 'key' || this.#hasTurn(read)) reads.push(read);
    }
    // The clock is read after the requests were taken in (R4).
    const now = clock.monotonic();
    for (const pending of taken) pending.handedAt = now;
    if (reads.length > 0) give({ type: 'ReadsReceived', reads, now });
    if (leases.length > 0) give({ type: 'LeasesAsked', asked: leases, now });
  }

  #claimOf(asked: AskedRead, token: string | undefined): Claim | undefined {
    return this.#parts.tickets.claimOf(token, () => needsOf(asked)) ?? this.#openClaim(asked);
  }

  /** While the users are in doubt, a node that needs none still tells a proxy so: an operator's commands depend on it. */
  #openClaim({ $case }: AskedRead): Claim | undefined {
    const isOpen = $case === 'getAuth' && hasDoubts(this.#parts.state);
    return isOpen ? { needs: 'perhaps a user', ticket: undefined } : undefined;
  }

  /** False: the read of a state is queued, or refused. */
  #hasTurn(read: PlannedRead): boolean {
    const hasTurn = this.#openStates.size < openStatesMax;
    if (hasTurn) this.#openStates.set(read.token, read.deadline);
    else if (this.#queuedStates.length < queuedStatesMax) this.#queuedStates.push(read);
    else {
      const message = `${queuedStatesMax} ranges and reads of the past wait at this node: send fewer at once`;
      this.#overloaded(read.token, message);
    }
    return hasTurn;
  }

  /** A request is over: if it was the read of a state, the next one has its turn. */
  forget(token: Token): void {
    const next = this.#openStates.delete(token) ? this.#queuedStates.shift() : undefined;
    if (next === undefined) return;
    this.#openStates.set(next.token, next.deadline);
    this.#parts.give({ type: 'ReadsReceived', reads: [next], now: this.#parts.clock.monotonic() });
  }

  /** Forgets reads after their deadline: their callers have an answer by then. */
  expire(now: number): void {
    if (this.#openStates.size === 0) return;
    this.#queuedStates = this.#queuedStates.filter(({ deadline }) => deadline > now);
    for (const [token, deadline] of this.#openStates) if (deadline <= now) this.forget(token);
  }

  showLeases({ request: { token, read }, leases, keys }: Effect<'showLeases'>): void {
    // The core has waited for every write that was acknowledged before the request (R15).
    const revision = read.renews ? this.#parts.state.ledger.committedRevision : undefined;
    this.#pending.settle(token, read.answer(leases, keys, this.#pending.served(revision)));
  }

  show(shown: Effect<'showRead'>): void {
    const { state, clock } = this.#parts;
    const read = shown.read as PlannedRead;
    const { token, plan, claim, isLocal } = read;
    const { revision, askedTail } = shown;
    const pending = askedTail ? this.#pending.get(token) : undefined;
    if (pending !== undefined) pending.tailAt = clock.monotonic();
    const served = this.#served(read, revision, askedTail);
    const unreadable =
      this.#whyUnreadable(read, revision) ??
      (hasDoubts(state) ? this.#doubtAbout(read) : undefined);
    if (unreadable !== undefined) {
      this.forget(token);
      this.#pending.settle(token, unreadable);
    } else if (plan.type === 'key') this.#showKey(shown, plan, served);
    else {
      const view = this.#viewOf(revision, claim);
      const guarded = hasDoubts(state) ? refusingDoubts(state, view, isLocal) : view;
      void this.#showState(token, plan, guarded, served);
    }
  }

  #served(
    { plan, isLocal, withRevision }: PlannedRead,
    revision: number,
    askedTail: boolean,
  ): Served {
    const newest = plan.revision > 0 ? this.#parts.state.ledger.committedRevision : revision;
    return this.#pending.served(isLocal ? revision : withRevision ? newest : undefined, askedTail);
  }

  #whyUnreadable({ plan }: PlannedRead, revision: number): KeychainError | undefined {
    return plan.revision > 0 ? this.#parts.versions.whyUnreadable(revision) : undefined;
  }

  /** R18. A backup begins with the users, and learns of any doubt at once. */
  #doubtAbout({ token, plan, isLocal }: PlannedRead): KeychainError | undefined {
    const { state } = this.#parts;
    if (plan.type === 'key') return doubtAboutKey(state, plan.key, isLocal);
    const asked = this.#pending.get(token)?.request.operation;
    const isBackup = asked?.$case === 'getAuth' && asked.value.save === true;
    return isBackup ? doubtAbout(state, partOfBackup) : undefined;
  }

  /** A version never changes, so its value may be loaded after the core has chosen it. */
  #showKey({ read, revision }: Effect<'showRead'>, plan: KeyRead, served: Served): void {
    const { versions } = this.#parts;
    const { token, key = toMapKey(plan.key) } = read;
    const stored = versions.index.find(key, revision);
    // A burst of gets would copy or load a large value for each, only to drop it.
    if (this.#pending.withholds(token, stored?.valueBytes ?? 0)) return;
    const found = stored && versions.cachedObject(stored);
    if (stored === undefined || found !== undefined) {
      this.#pending.settle(token, plan.answer(found, served));
    } else if (this.loading >= loadingReadsMax) {
      // While the disk hangs no load ends, and a read takes up room even after its deadline.
      const text = `${this.loading} reads wait for the disk: at most ${loadingReadsMax}`;
      this.#overloaded(token, `${text}; try another node`);
    } else {
      this.loading += 1;
      const loaded = (answer: Answer | KeychainError): void => {
        this.loading -= 1;
        this.#pending.settle(token, answer);
      };
      versions.object(key, stored).then(
        (object) => loaded(plan.answer(object, served)),
        (error: unknown) => loaded(this.#pending.notLoaded(error)),
      );
    }
  }

  async #showState(token: Token, plan: StateRead, view: StateView, served: Served): Promise<void> {
    const { state } = this.#parts;
    const { ledger } = state;
    const isGone = oldestReadable(state, plan.isHeld) > view.revision;
    const answer = isGone
      ? compacted(view.revision)
      : await plan.answer(view, served).catch(KeychainError.from);
    this.forget(token);
    this.#pending.settle(token, state.ledger === ledger ? answer : replaced());
  }

  #viewOf(revision: number, claim: Claim | undefined): StateView {
    const { versions, state, clock, tickets, log } = this.#parts;
    const { committedUsers: users, historyFrom } = state.ledger;
    const { ledger } = state;
    const hold = (): void => versions.holds.add(revision, clock.monotonic());
    const pause = async (): Promise<void> => {
      hold();
      await nextTurn(clock);
      if (state.ledger !== ledger) throw replaced();
      if (oldestReadable(state, true) > revision) throw compacted(revision);
    };
    return Object.assign(new StoredState(versions, revision, pause), {
      clusterId: state.seen?.clusterId ?? noBytes,
      auth: { users, caller: callerOf(claim), wall: tickets.wall, tokenTtlMs: tickets.ttlMs },
      historyFrom,
      leases: () => state.ledger.leases.granted,
      revisionAt: (time: number) => revisionAtTime(this.#parts, state.ledger.watermark.index, time),
      originOf: (write: { readonly revision: number }, withAuthor = false) => {
        const isShown = withAuthor && seesAuthors(state.ledger.users, callerOf(claim));
        return originOfRevision(log, state.ledger.watermark.index, write, isShown);
      },
      hold,
      decide: <Result>(run: (keys: KeyState) => Result) =>
        decideAt(this.#parts, revision, ({ keys }) => run(keys)),
    });
  }

  #overloaded(token: Token, message: string): void {
    this.#pending.settle(token, new KeychainError('OVERLOADED', message));
  }
}

function plannedRead(
  asked: AskedRead,
  plan: KeyRead | StateRead,
  { token, deadline, claim, ticket }: Pick<ReadRequest, 'token' | 'deadline' | 'claim' | 'ticket'>,
): PlannedRead {
  const isKey = plan.type === 'key';
  return {
    token,
    deadline,
    claim,
    ticket,
    plan,
    key: isKey && plan.revision === 0 ? toMapKey(plan.key) : undefined,
    revision: plan.revision,
    isHeld: !isKey && plan.isHeld,
    isLocal: isLocalRead(asked),
    showsKeys: keyReadVerbs.has(asked.$case),
    withRevision: isKey && plan.withRevision,
  };
}

function isStrong({ request: { operation: asked } }: Pending): boolean {
  return asked !== undefined && !isForHead(asked) && !isLocalRead(asked);
}

/** Runs a decision on the state at a committed revision, again after it has missed values. Rejects with COMPACTED and CORRUPT. */
export async function decideAt<Result>(
  { versions, state }: Pick<RequestParts, 'versions' | 'state'>,
  revision: number,
  run: (found: Found) => Result,
): Promise<Result> {
  const keys = new DecisionState(versions, () => revision);
  for (;;) {
    const { historyFrom } = state.ledger;
    if (historyFrom > revision) throw compacted(revision);
    const result = run({ keys, historyFrom: () => historyFrom });
    if (!keys.lacksValues) return result;
    await keys.load();
  }
}

function compacted(revision: number): KeychainError {
  const message = `the state at revision ${revision} can't be read any more: history begins later by now`;
  return new KeychainError('COMPACTED', message);
}
