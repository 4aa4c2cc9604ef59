import { KeychainError, reasonStatus } from '../base/errors.js';
import type { NodeVitals } from '../gen/keychaindb/v1/coordinator.js';
import type {
  Operation,
  OperationResult,
  SessionRequest,
  SessionResponse,
} from '../gen/keychaindb/v1/kv.js';
import type { Author } from '../gen/keychaindb/v1/log.js';
import type { OfKind, Subscribers } from '../log/loop/subscribers.js';
import { Tickets } from '../model/auth/tickets.js';
import { whyNotCertified } from '../model/operations/login.js';
import { validateOperation, verbOf } from '../model/operations/lookup.js';
import { nodePolicy, OperationStream } from '../rpc/operation-stream.js';
import type { NearResult } from '../rpc/operations.js';
import type { Channel, ChannelHandler } from '../rpc/streams/channel.js';
import type { NodeContext, SharedOptions } from './context.js';
import { FullestQuota } from './fullest-quota.js';
import { LimitWatch, sampleMax, type Usage } from './near-limits.js';
import type { ChainEffect } from './protocol/inputs.js';
import { viewAsHead } from './protocol/turn.js';
import { indexBound } from './protocol/writes/space.js';
import { type SenderOf, sendersAt } from './requests/authors.js';
import { type Pending, PendingRequests, resultOf } from './requests/pending.js';
import { Reads } from './requests/reads.js';
import { Writes, type WritesOptions } from './requests/writes.js';
import type { NodeTracing } from './telemetry/tracing.js';
import { Watches } from './watches/watches.js';

export type ServingOptions = SharedOptions & WritesOptions;

type ServingEffect = OfKind<
  ChainEffect,
  'refuse' | 'answerWrite' | 'showRead' | 'showLeases' | 'releaseReads'
>;

type ServingReport = Pick<NodeVitals, 'standby' | 'standbyLagAgeMs' | 'nearLimits'>;

/** The part of a node that answers clients: reads, writes and watches. */
export class Serving {
  readonly reads: Reads;
  readonly writes: Writes;
  readonly watches: Watches;
  readonly fullestQuota = new FullestQuota();
  readonly limits = new LimitWatch();
  readonly #context: NodeContext;
  readonly #options: ServingOptions;
  readonly #tickets: Tickets;
  readonly #pending: PendingRequests;

  readonly effects: Subscribers<ServingEffect> = {
    refuse: ({ token, reason, message }) => {
      this.#pending.settle(token, new KeychainError(reason, message));
      this.reads.forget(token);
    },
    answerWrite: (answer) => this.writes.answer(answer),
    showRead: (shown) => this.reads.show(shown),
    showLeases: (shown) => this.reads.showLeases(shown),
    releaseReads: () => {
      this.reads.release();
      this.watches.release();
    },
  };

  constructor(context: NodeContext, options: ServingOptions, tracing: NodeTracing) {
    const { state, clusterClock, versions } = context;
    const { usage, settings } = options;
    this.#context = context;
    this.#options = options;
    this.#tickets = new Tickets(() => state.ledger, clusterClock, settings.authTokenTtl);
    const parts = { ...context, tickets: this.#tickets };
    this.#pending = new PendingRequests(parts, (of, result) => tracing.answered(of, result));
    this.reads = new Reads(parts, this.#pending);
    this.writes = new Writes(parts, this.#pending, this.reads, options);
    this.watches = new Watches({ ...parts, history: versions, traces: tracing, usage });
  }

  execute(operation: Operation, sender?: Author): Promise<OperationResult> {
    return new Promise((resolve) => this.#execute([operation], resolve, {}, () => sender));
  }

  /** Answers a valid read without the core, as `Reads.answerNow` does. */
  answerNow(operation: Operation, now: number, newest?: number): NearResult {
    const answer = this.reads.answerNow(operation, now, newest);
    if (answer === undefined || answer === 'dirty') return answer;
    const { clock, telemetry } = this.#context;
    const reason = answer instanceof KeychainError ? answer.reason : '';
    const ms = clock.monotonic() - now;
    telemetry.meter.requests.observe(verbOf(operation), reasonStatus(reason), reason, ms);
    return { id: operation.id, result: resultOf(answer) };
  }

  /** @param peer the address of the other end */
  acceptOperations(
    channel: Channel<SessionResponse>,
    peer: string,
  ): ChannelHandler<SessionRequest> {
    const { state, clock } = this.#context;
    const senderOf = sendersAt(channel, peer);
    return new OperationStream(channel, nodePolicy, {
      clock,
      view: () => state.seen,
      execute: (operations, answer) => this.#execute(operations, answer, channel, senderOf),
    });
  }

  /** Operations that came together; each gets its own answer. The proxy in this process has validated its operations. */
  #execute(
    operations: readonly Operation[],
    answer: (result: OperationResult) => void,
    { isWithinProcess, isOfProxy }: Pick<Channel<never>, 'isWithinProcess' | 'isOfProxy'>,
    senderOf: SenderOf,
  ): void {
    const { clock, isClosed } = this.#context;
    const now = clock.monotonic();
    const reads: Pending[] = [];
    for (const operation of operations) {
      const pending = this.#pending.add(operation, now, answer);
      let wrong = isClosed() ? this.#shuttingDown() : undefined;
      if (!isWithinProcess) wrong ??= validateOperation(operation, this.#options.settings);
      if (!isWithinProcess && !isOfProxy) wrong ??= whyNotCertified(operation);
      if (wrong !== undefined) this.#pending.settle(pending.token, wrong);
      else if (pending.operation.isRead) reads.push(pending);
      else this.writes.take(pending, senderOf(operation));
    }
    if (reads.length > 0) this.reads.take(reads);
  }

  #shuttingDown(): KeychainError {
    return new KeychainError('SHUTTING_DOWN', `${this.#context.state.self.id} is shutting down`);
  }

  tick(now: number): void {
    const uses = this.#tickets.report(now);
    if (uses.length > 0) this.#context.give({ type: 'TokensUsed', uses, now });
    this.#pending.expire(now);
    this.reads.expire(now);
    this.watches.look();
  }

  report(now: number): ServingReport {
    const { state, clock } = this.#context;
    const { standby } = state.ledger.committedUsers;
    return {
      standby,
      standbyLagAgeMs: standby?.lag && Math.max(0, clock.wall() - standby.lag.at),
      nearLimits: this.limits.report(now, () => this.#usage()),
    };
  }

  #usage(): Usage {
    const { state, versions } = this.#context;
    const { leases, committedUsers: users } = state.ledger;
    const { index } = versions;
    const max = indexBound(state, 'keysMax');
    const keys = { count: index.live.keys, max, sample: () => index.sample(sampleMax) };
    const { fullestQuota, watches } = this;
    const revision = state.ledger.committedRevision;
    fullestQuota.update({ index, revision, users: viewAsHead(state) === undefined ? {} : users });
    return { leases, users, keys, watches, fullestQuota: fullestQuota.found };
  }

  /** Fails every request that waits with SHUTTING_DOWN. */
  failPending(): void {
    this.#pending.failAll(this.#shuttingDown());
  }

  close(): void {
    this.watches.close();
  }
}
