import { noBytes, toHex } from '../../base/bytes.js';
import { type Clock, pause } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { CoordinatorService, type View } from '../../gen/keychaindb/v1/coordinator.js';
import { clusterHeader } from '../guard.js';
import type { Definition } from '../method.js';
import { type Network, TransportError } from '../network.js';
import {
  type ViewChange,
  type ViewChanges,
  viewChangeMethods,
  viewChanges,
} from '../view-changes.js';
import { meanings } from './retry.js';

export type ClusterVerbs = ReturnType<typeof retriedVerbs>;

export interface ClusterVerbsOptions {
  /** host:port of coordinators, or of proxies that relay to them. At least one. */
  readonly addresses: readonly string[];
  readonly clock: Clock;
  readonly network: Pick<Network, 'call'>;
  /** Coordinators of another cluster refuse, and the next address is asked. Absent: a client doesn't know its cluster. */
  readonly cluster?: () => Uint8Array;
  /** Of the user; undefined: none has logged in. */
  readonly token?: () => string | undefined;
}

/** Milliseconds that one address may take to answer before the next is asked. */
const verbAttemptMs = 1_500;
/** Milliseconds that a sound coordinator may need. A change isn't tried again when fewer are left. */
const attemptMsMin = 250;
/** Milliseconds between two rounds over all addresses. */
const roundPauseMs = 100;

const service = CoordinatorService;
/** All other methods change something. A change may be sent again: one that was already made succeeds. */
const reads: ReadonlySet<unknown> = new Set([
  service.getMembers,
  service.clusterStatus,
  service.chainStatus,
  service.snapshotCluster,
  // A server repeats it until it succeeds, so it needs the last refusal more than a doubt.
  service.hello,
]);

/** The verbs about membership, sent to several addresses in turn until one answers. All reject with KeychainError. */
export function retriedVerbs(options: ClusterVerbsOptions) {
  const rotation = new Coordinators(options);
  const call = rotation.call.bind(rotation);
  const change =
    <Request>(method: Definition<Request, object>) =>
    async (request: Request, timeoutMs: number): Promise<void> => {
      await call(method, request, timeoutMs);
    };
  const changeOf = <Name extends ViewChange>(name: Name) => [name, change(viewChangeMethods[name])];
  const changes: ViewChanges = Object.fromEntries(viewChanges.map(changeOf));
  return {
    ...changes,
    /** Any unary method of the coordinators. */
    call,
    /**
     * If all serving members are silent, they are shown as LASTSRV. The view is as new as the call. With `stale` it is the view
     * of the coordinator that answers, which may be older, but comes even while there is no leader.
     */
    async members(timeoutMs: number, stale = false, signal?: AbortSignal): Promise<View> {
      const { view } = await call(service.getMembers, { stale }, timeoutMs, signal);
      if (view !== undefined) return view;
      throw new KeychainError('NO_CHAIN', 'no chain was created yet');
    },
    /** @param local only what the coordinator that answers knows itself */
    status: (timeoutMs: number, local = false) => call(service.clusterStatus, { local }, timeoutMs),
    /** The status that the nodes report of themselves. */
    chainStatus: (timeoutMs: number) => call(service.chainStatus, {}, timeoutMs),
    removeMember: change(service.removeMember),
    /** Adds a coordinator. It has no vote until it has caught up. */
    joinCluster: (id: string, address: string, timeoutMs: number) =>
      change(service.joinCluster)({ id, address }, timeoutMs),
    removeFromCluster: (id: string, timeoutMs: number) =>
      change(service.removeFromCluster)({ id }, timeoutMs),
    /** Hands leadership to `id`; '' for the coordinator with the longest log. Returns the id of the leader. */
    async transferLeadership(id: string, timeoutMs: number): Promise<string> {
      return (await call(service.transferLeadership, { id }, timeoutMs)).leader;
    },
    /** The coordinators' state, for `cluster restore`. */
    snapshotCluster: (timeoutMs: number) => call(service.snapshotCluster, {}, timeoutMs),
    /** Sets the addresses that are asked from now on. */
    follow(addresses: readonly string[]): void {
      rotation.addresses = addresses;
    },
    close(): void {
      rotation.isClosed = true;
    },
  };
}

/** Asks one address after the other until the deadline. */
class Coordinators {
  addresses: readonly string[];
  isClosed = false;
  readonly #options: ClusterVerbsOptions;
  /** Index of the address that is asked first. */
  #preferred = 0;

  constructor(options: ClusterVerbsOptions) {
    this.#options = options;
    this.addresses = options.addresses;
  }

  async call<Request, Response>(
    method: Definition<Request, Response>,
    request: Request,
    timeoutMs: number,
    signal?: AbortSignal,
  ): Promise<Response> {
    const { clock, network } = this.#options;
    const deadline = clock.monotonic() + timeoutMs;
    const isChange = !reads.has(method);
    let isUnknown = false;
    let answeredAt = -Infinity;
    let last = new KeychainError('NO_LEADER', 'no coordinator is known');
    for (let attempt = 1; ; attempt += 1) {
      if (this.isClosed || signal?.aborted) throw isUnknown ? unknown(last) : closedError();
      const remaining = deadline - clock.monotonic();
      const address = this.#address;
      if (remaining <= 0 || address === undefined) break;
      // An attempt without enough time would turn a certain refusal into an unknown outcome.
      if (isChange && attempt > 1 && remaining < attemptMsMin) break;
      try {
        const options = { timeoutMs: Math.min(verbAttemptMs, remaining), headers: this.#headers() };
        return await network.call(address, method, request, options);
      } catch (thrown) {
        const error = KeychainError.from(thrown);
        const isLost = error instanceof TransportError;
        const isCertain = isLost ? !error.wasSent : meanings[error.reason].applied !== 'unknown';
        // The deadline has cut this attempt short, so the answer before it says more.
        if (isLost && !isChange && attempt > 1 && remaining < attemptMsMin && error.wasSent) break;
        const failure = isLost
          ? new KeychainError('NO_LEADER', `${address} did not answer`, {}, error)
          : error;
        // A refusal says more than a silence in the same round.
        if (!isLost) answeredAt = attempt;
        if (!isLost || attempt - answeredAt >= this.addresses.length) last = failure;
        // The caller has named the epoch, so another attempt would be refused too.
        const isFinal = !meanings[failure.reason].retry || failure.reason === 'STALE_EPOCH';
        if (isCertain && isFinal) throw isUnknown ? unknown(last) : last;
        if (!isCertain && isChange) isUnknown = true;
      }
      // Another call may have gone on to the next address already.
      if (this.#address === address) this.#preferred += 1;
      if (attempt % this.addresses.length === 0) await pause(clock, roundPauseMs);
    }
    throw isUnknown ? unknown(last) : last;
  }

  get #address(): string | undefined {
    return this.addresses[this.#preferred % this.addresses.length];
  }

  #headers(): Readonly<Record<string, string>> {
    const cluster = toHex(this.#options.cluster?.() ?? noBytes);
    const token = this.#options.token?.();
    return {
      ...(cluster !== '' && { [clusterHeader]: cluster }),
      ...(token !== undefined && { authorization: `Bearer ${token}` }),
    };
  }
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
