import { type ClientOptions, connectivityState, type ServiceError } from '@grpc/grpc-js';
import { type Clock, pause } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import {
  type AddMemberRequest,
  type ChainStatusResponse,
  type ClusterStatusResponse,
  CoordinatorClient,
  type DrainMemberRequest,
  type RecoverChainRequest,
  type RemoveMemberRequest,
  type ReorderChainRequest,
  type SetChainLengthRequest,
  type SnapshotClusterResponse,
  type TransferLeadershipResponse,
  type View,
} from '../gen/keychaindb/v1/coordinator.js';
import { sendingToken } from '../net/grpc/bearer-token.js';
import { meantFor, type OwnCluster } from '../net/grpc/cluster-name.js';
import { introducing } from '../net/grpc/grpc-handshake.js';
import type { Handshake } from '../net/grpc/handshake.js';
import { credentialsOf } from '../net/tls/grpc-credentials.js';
import type { SecureConnector } from '../net/tls/secure-connector.js';
import { clientOptions, failureOf, isReady, newConnection, noMetadata } from './grpc-call.js';
import { meanings } from './retry.js';

/** The verbs about membership, sent to several addresses in turn until one answers. All reject with KeychainError. */
export interface ClusterVerbs {
  /**
   * If all serving members are silent, they are shown as LASTSRV. The view is as new as the call. With `stale` it is the view
   * of the coordinator that answers, which may be older, but comes even while there is no leader.
   */
  members(timeoutMs: number, stale?: boolean): Promise<View>;
  status(timeoutMs: number): Promise<ClusterStatusResponse>;
  /** The status that the nodes report of themselves. */
  chainStatus(timeoutMs: number): Promise<ChainStatusResponse>;
  /** Changes. A change that has succeeded succeeds again if it is repeated. */
  addMember(request: AddMemberRequest, timeoutMs: number): Promise<void>;
  removeMember(request: RemoveMemberRequest, timeoutMs: number): Promise<void>;
  drainMember(request: DrainMemberRequest, timeoutMs: number): Promise<void>;
  reorderChain(request: ReorderChainRequest, timeoutMs: number): Promise<void>;
  recoverChain(request: RecoverChainRequest, timeoutMs: number): Promise<void>;
  setChainLength(request: SetChainLengthRequest, timeoutMs: number): Promise<void>;
  /** Changes of the coordinators themselves. A new coordinator has no vote until it has caught up. */
  joinCluster(id: string, address: string, timeoutMs: number): Promise<void>;
  removeFromCluster(id: string, timeoutMs: number): Promise<void>;
  /** Hands leadership to `id`; '' for the coordinator with the longest log. Returns the id of the leader. */
  transferLeadership(id: string, timeoutMs: number): Promise<string>;
  /** The coordinators' state, for `cluster restore`. */
  snapshotCluster(timeoutMs: number): Promise<SnapshotClusterResponse>;
  /** Sets the addresses that are asked from now on. */
  follow(addresses: readonly string[]): void;
  close(): void;
}

export interface ClusterVerbsOptions {
  /** host:port of coordinators, or of proxies that relay to them. At least one. */
  readonly addresses: readonly string[];
  readonly clock: Clock;
  /** The handshake of a process of the cluster; a client has none. */
  readonly handshake?: Handshake;
  /** For a client with TLS; a process of the cluster connects as its handshake says. */
  readonly connector?: SecureConnector | undefined;
  /** Coordinators of another cluster refuse, and the next address is asked. Absent: a client doesn't know its cluster. */
  readonly cluster?: OwnCluster;
  /** Of the user; undefined: none has logged in. */
  readonly token?: () => string | undefined;
}

/** Milliseconds that one address may take to answer before the next is asked. */
const verbAttemptMs = 1_500;
/** A change isn't tried again when fewer milliseconds are left. */
const changeAttemptMsMin = 250;
/** Milliseconds between two rounds over all addresses. */
const roundPauseMs = 100;

interface VerbOptions {
  readonly deadline: Date;
}

type Callback<Response> = (error: ServiceError | null, response: Response) => void;
type Verb<Response> = (
  client: CoordinatorClient,
  options: VerbOptions,
  callback: Callback<Response>,
) => void;

export function clusterVerbs(options: ClusterVerbsOptions): ClusterVerbs {
  return new RetriedVerbs(options);
}

type Answer<Response> =
  | { readonly type: 'answered'; readonly response: Response }
  | {
      readonly type: 'failed';
      readonly error: KeychainError;
      /** A change was refused, or never left. */
      readonly isCertain: boolean;
      /** No answer came in time: the connection may be open and dead. */
      readonly isSilent?: boolean;
    };

class RetriedVerbs implements ClusterVerbs {
  #clients: readonly (readonly [address: string, client: CoordinatorClient])[] = [];
  readonly #clock: Clock;
  readonly #clientOptions: ClientOptions;
  readonly #connector: SecureConnector | undefined;
  /** Index of the address that is asked first. */
  #preferred = 0;
  #isClosed = false;

  constructor({ addresses, clock, handshake, cluster, connector, token }: ClusterVerbsOptions) {
    this.#clock = clock;
    this.#connector = connector ?? handshake?.connector;
    const interceptors = [
      ...(handshake === undefined ? [] : [introducing(handshake)]),
      ...(cluster === undefined ? [] : [meantFor(cluster)]),
      ...(token === undefined ? [] : [sendingToken(token)]),
    ];
    this.#clientOptions = { ...clientOptions, interceptors };
    this.follow(addresses);
  }

  follow(addresses: readonly string[]): void {
    if (this.#isClosed) return;
    const credentials = credentialsOf(this.#connector);
    const before = new Map(this.#clients);
    this.#clients = addresses.map((at) => [
      at,
      before.get(at) ?? new CoordinatorClient(at, credentials, this.#clientOptions),
    ]);
    for (const [at, client] of before) if (!addresses.includes(at)) client.close();
    this.#preferred %= Math.max(1, this.#clients.length);
  }

  async members(timeoutMs: number, stale = false): Promise<View> {
    const { view } = await this.#ask<{ readonly view: View | undefined }>(
      (client, options, callback) => client.getMembers({ stale }, noMetadata, options, callback),
      timeoutMs,
    );
    if (view !== undefined) return view;
    throw new KeychainError('NO_CHAIN', 'no chain was created yet');
  }

  status(timeoutMs: number): Promise<ClusterStatusResponse> {
    return this.#ask<ClusterStatusResponse>(
      (client, options, callback) =>
        client.clusterStatus({ local: false }, noMetadata, options, callback),
      timeoutMs,
    );
  }

  addMember(request: AddMemberRequest, timeoutMs: number): Promise<void> {
    return this.#change(
      (client, options, callback) => client.addMember(request, noMetadata, options, callback),
      timeoutMs,
    );
  }

  removeMember(request: RemoveMemberRequest, timeoutMs: number): Promise<void> {
    return this.#change(
      (client, options, callback) => client.removeMember(request, noMetadata, options, callback),
      timeoutMs,
    );
  }

  drainMember(request: DrainMemberRequest, timeoutMs: number): Promise<void> {
    return this.#change(
      (client, options, callback) => client.drainMember(request, noMetadata, options, callback),
      timeoutMs,
    );
  }

  chainStatus(timeoutMs: number): Promise<ChainStatusResponse> {
    return this.#ask<ChainStatusResponse>(
      (client, options, callback) => client.chainStatus({}, noMetadata, options, callback),
      timeoutMs,
    );
  }

  reorderChain(request: ReorderChainRequest, timeoutMs: number): Promise<void> {
    return this.#change(
      (client, options, callback) => client.reorderChain(request, noMetadata, options, callback),
      timeoutMs,
    );
  }

  joinCluster(id: string, address: string, timeoutMs: number): Promise<void> {
    return this.#change(
      (client, options, callback) =>
        client.joinCluster({ id, address }, noMetadata, options, callback),
      timeoutMs,
    );
  }

  recoverChain(request: RecoverChainRequest, timeoutMs: number): Promise<void> {
    return this.#change(
      (client, options, callback) => client.recoverChain(request, noMetadata, options, callback),
      timeoutMs,
    );
  }

  setChainLength(request: SetChainLengthRequest, timeoutMs: number): Promise<void> {
    return this.#change(
      (client, options, callback) => client.setChainLength(request, noMetadata, options, callback),
      timeoutMs,
    );
  }

  removeFromCluster(id: string, timeoutMs: number): Promise<void> {
    return this.#change(
      (client, options, callback) =>
        client.removeFromCluster({ id }, noMetadata, options, callback),
      timeoutMs,
    );
  }

  async transferLeadership(id: string, timeoutMs: number): Promise<string> {
    const { leader } = await this.#ask<TransferLeadershipResponse>(
      (client, options, callback) =>
        client.transferLeadership({ id }, noMetadata, options, callback),
      timeoutMs,
      true,
    );
    return leader;
  }

  snapshotCluster(timeoutMs: number): Promise<SnapshotClusterResponse> {
    return this.#ask<SnapshotClusterResponse>(
      (client, options, callback) => client.snapshotCluster({}, noMetadata, options, callback),
      timeoutMs,
    );
  }

  /** Changes may be sent again: a change that was already made succeeds. */
  async #change(verb: Verb<unknown>, timeoutMs: number): Promise<void> {
    await this.#ask(verb, timeoutMs, true);
  }

  close(): void {
    this.#isClosed = true;
    for (const [, client] of this.#clients) client.close();
  }

  /** Asks one address after the other until the deadline. @param isChange an attempt without an answer may have changed something */
  async #ask<Response>(
    verb: Verb<Response>,
    timeoutMs: number,
    isChange = false,
  ): Promise<Response> {
    const deadline = this.#clock.monotonic() + timeoutMs;
    let isUnknown = false;
    let last = new KeychainError('NO_LEADER', 'no coordinator is known');
    for (let attempt = 1; ; attempt += 1) {
      if (this.#isClosed) throw isUnknown ? unknown(last) : closedError();
      const remaining = deadline - this.#clock.monotonic();
      const client = this.#clients[this.#preferred]?.[1];
      if (remaining <= 0 || client === undefined) break;
      // An attempt without enough time would turn a certain refusal into an unknown outcome.
      if (isChange && attempt > 1 && remaining < changeAttemptMsMin) break;
      const answer = await this.#once(client, verb, Math.min(verbAttemptMs, remaining));
      if (answer.type === 'answered') return answer.response;
      const { error, isCertain } = answer;
      last = error;
      // The caller has named the epoch, so another attempt would be refused too.
      const isFinal = !meanings[error.reason].retry || error.reason === 'STALE_EPOCH';
      if (isCertain && isFinal) throw isUnknown ? unknown(error) : error;
      if (!isCertain && isChange) isUnknown = true;
      // Another call may have gone on to the next address already.
      if (this.#clients[this.#preferred]?.[1] === client) {
        this.#preferred = (this.#preferred + 1) % this.#clients.length;
      }
      if (answer.isSilent === true) this.#replace(client);
      if (attempt % this.#clients.length === 0) await pause(this.#clock, roundPauseMs);
    }
    throw isUnknown ? unknown(last) : last;
  }

  /** The next attempt at this address gets another connection. */
  #replace(silent: CoordinatorClient): void {
    if (this.#isClosed) return;
    this.#clients = this.#clients.map(([at, client]) => {
      if (client !== silent) return [at, client];
      client.close();
      const options = { ...this.#clientOptions, ...newConnection };
      return [at, new CoordinatorClient(at, credentialsOf(this.#connector), options)];
    });
  }

  async #once<Response>(
    client: CoordinatorClient,
    verb: Verb<Response>,
    timeoutMs: number,
  ): Promise<Answer<Response>> {
    const deadline = new Date(this.#clock.wall() + timeoutMs);
    if (!(await isReady(client, deadline))) {
      const trouble = this.#connector?.troubleAt(targetOf(client));
      return { type: 'failed', error: trouble ?? unreachableError(client), isCertain: true };
    }
    // The client may have been closed meanwhile, or its coordinator may have left: a channel that is shut down throws.
    if (client.getChannel().getConnectivityState(false) === connectivityState.SHUTDOWN) {
      return { type: 'failed', error: unreachableError(client), isCertain: true };
    }
    return new Promise((resolve) => {
      verb(client, { deadline }, (error, response) => {
        resolve(error === null ? { type: 'answered', response } : failed(client, error));
      });
    });
  }
}

function failed(client: CoordinatorClient, error: ServiceError): Answer<never> {
  const failure = failureOf(error);
  if (failure.type !== 'refused') {
    const isSilent = failure.type === 'timedOut';
    return { type: 'failed', error: unreachableError(client), isCertain: false, isSilent };
  }
  const isCertain = meanings[failure.error.reason].applied !== 'unknown';
  return { type: 'failed', error: failure.error, isCertain };
}

function unreachableError(client: CoordinatorClient): KeychainError {
  return new KeychainError('NO_LEADER', `${targetOf(client)} did not answer`);
}

function targetOf(client: CoordinatorClient): string {
  return client.getChannel().getTarget().replace(/^dns:/, '');
}

function closedError(): KeychainError {
  return new KeychainError('SHUTTING_DOWN', 'this client is closed');
}

function unknown(last: KeychainError): KeychainError {
  return new KeychainError(
    'OUTCOME_UNKNOWN',
    `the change may have been made: ask for the members; the last answer: ${last.message}`,
    {},
    last,
  );
}
