import { noBytes } from '../../base/bytes.js';
import { type Clock, pause } from '../../base/clock.js';
import { isVoidToken } from '../../base/errors.js';
import { deadlineMsDefault } from '../../base/limits.js';
import type { Random } from '../../base/random.js';
import type {
  KeyChange,
  Operation,
  OperationResult,
  WatchStart,
} from '../../gen/keychaindb/v1/kv.js';
import { isMendedByLogin, voidTokens } from '../../model/auth/token.js';
import { whyNotCertified } from '../../model/operations/login.js';
import { askedOf } from '../../model/operations/lookup.js';
import { type Call, type Connection, callerWaits } from '../../rpc/call.js';
import { certifiedUser } from '../../rpc/certified-user.js';
import type { Edge } from '../../rpc/operations.js';
import type { OpenWatch, ResumingWatches, WatchReader } from '../../rpc/retry/watches.js';
import { errorResult } from '../../rpc/streams/operation-error.js';
import type { Audit } from './audit.js';
import { CertifiedUsers, type CertifiedUsersOptions, isOfNobody } from './certified-users.js';
import { ClientTokens } from './jwt.js';
import { hasSecret, Secrets } from './secrets.js';

/**
 * Sees a result before it is counted, traced and audited. Undefined: the result is final. Otherwise it is replaced by another
 * result, or by that of another operation.
 */
export type Resend = (result: OperationResult) => Promise<Operation | OperationResult> | undefined;

export type Enabling = (
  asked: Operation,
  enable: () => Promise<OperationResult>,
) => Promise<OperationResult>;

/** Counts what the routing does not see: the time for passwords, and the changes for watches. */
export interface LoginsMeter {
  answered(
    call: Call,
    asked: Operation,
    result: OperationResult['result'],
    ms: number,
    now: number,
  ): void;
  told(start: WatchStart, changes: readonly KeyChange[]): void;
}

export interface LoginsOptions extends Pick<CertifiedUsersOptions, 'namesUsers'> {
  readonly clock: Clock;
  readonly random: Random;
  readonly audit: Audit | undefined;
  /** As in `ProxyConfig`. */
  readonly jwtKey?: string | undefined;
  readonly meter?: LoginsMeter | undefined;
  /** Surrounds each `auth enable`. */
  readonly enabling?: Enabling | undefined;
  /** Takes an operation to a node as it is. @param client the author of a write, if the edge is not its call */
  route(
    operation: Operation,
    edge: Edge,
    resend?: Resend,
    client?: Connection,
  ): Promise<OperationResult>;
}

/** Turns the passwords and certificates of clients into the keys and tokens that nodes accept. */
export class Logins {
  readonly #options: LoginsOptions;
  readonly #secrets: Secrets;
  readonly #users: CertifiedUsers;
  readonly #tokens: ClientTokens;

  constructor(options: LoginsOptions) {
    const { clock, random, audit, route, namesUsers } = options;
    this.#options = options;
    this.#tokens = new ClientTokens(options.jwtKey);
    this.#secrets = new Secrets({
      clock,
      random,
      audit,
      ask: (asked, client) => this.#asCaller(asked, 'grpc', client),
    });
    this.#users = new CertifiedUsers({ clock, namesUsers, ask: (asked) => route(asked, 'grpc') });
  }

  execute(asked: Operation, edge: Edge): Promise<OperationResult> {
    if (hasSecret(asked.operation)) return this.#withSecret(asked, edge);
    const claimed = whyNotCertified(asked);
    if (claimed === undefined) return this.#asCaller(asked, edge);
    const client = typeof edge === 'string' ? undefined : edge.connection;
    this.#options.audit?.answered(asked, claimed.reason, client);
    return Promise.resolve(errorResult(asked.id, claimed));
  }

  /** The operation with the token that a node takes: the caller's own, or the one that the user of its certificate has here so far. */
  withToken(asked: Operation): Operation {
    const user = certifiedUser(asked.token);
    const { clock } = this.#options;
    const token =
      user === undefined ? this.#tokens.forNode(asked.token, clock) : this.#users.tokenOf(user);
    return token === asked.token ? asked : { ...asked, token };
  }

  /** Prolongs the token that an open watch has sent to its node (R29). */
  useToken(token: string): void {
    const operation = askedOf('getAuth', { local: true, summary: true });
    void this.#options.route({ id: 0, timeoutMs: 0, trace: noBytes, operation, token }, 'grpc');
  }

  watch(watches: Pick<ResumingWatches, 'open'>, start: WatchStart, reader: WatchReader): OpenWatch {
    const { audit, meter, clock } = this.#options;
    const audited: WatchReader = {
      clientAddress: reader.clientAddress,
      isFull: (changes) => reader.isFull(changes),
      unreadMs: () => reader.unreadMs?.() ?? 0,
      tell: (changes, revision) => {
        meter?.told(start, changes);
        reader.tell(changes, revision);
      },
      refuse: (error) => {
        audit?.watchEnded(start.token, error.reason, reader.clientAddress);
        reader.refuse(error);
      },
    };
    const user = certifiedUser(start.token);
    if (user === undefined)
      return watches.open({ ...start, token: this.#tokens.forNode(start.token, clock) }, audited);
    return watches.open(start, audited, {
      token: () => this.#users.tokenOf(user),
      renewToken: async (refusal, refused) => {
        if (!isMendedByLogin(refusal.reason)) throw refusal;
        await this.#users
          .newToken(user, refused, deadlineMsDefault)
          .catch(() => Promise.reject(refusal));
      },
    });
  }

  async #withSecret(asked: Operation, edge: Edge): Promise<OperationResult> {
    const { clock, meter, enabling } = this.#options;
    const call = typeof edge === 'string' ? undefined : edge;
    const beganAt = clock.monotonic();
    const run = (): Promise<OperationResult> =>
      this.#secrets.run(asked, callerWaits(asked), call?.connection);
    const { operation } = asked;
    const isEnable =
      operation?.$case === 'changeAuth' && operation.value.change?.change?.$case === 'enable';
    const result = await (isEnable && enabling ? enabling(asked, run) : run());
    const now = clock.monotonic();
    if (call !== undefined) meter?.answered(call, asked, result.result, now - beganAt, now);
    if (result.result?.$case !== 'login') return result;
    const { value } = result.result;
    const token = this.#tokens.forClient(value.token);
    return { ...result, result: { $case: 'login', value: { ...value, token } } };
  }

  #asCaller(asked: Operation, edge: Edge, client?: Connection): Promise<OperationResult> {
    const { clock, route } = this.#options;
    const user = certifiedUser(asked.token);
    const sent = this.withToken(asked);
    if (user === undefined) return route(sent, edge, undefined, client);
    const beganAt = clock.monotonic();
    let [last, logins] = [sent, 0];
    const logIn = async (refused: OperationResult): Promise<Operation | OperationResult> => {
      if (logins > 1) await pause(clock, (logins - 1) * voidTokens.pauseMs);
      const again = await this.#users.named(user, { ...sent, token: last.token }, beganAt, refused);
      if ('operation' in again) last = again;
      return again;
    };
    const resend: Resend = (result) => {
      const isVoid = result.result?.$case === 'error' && isVoidToken(result.result.value.reason);
      const helps = logins === 0 ? isOfNobody(result) : isVoid && logins < voidTokens.loginsMax;
      if (!helps) return undefined;
      logins += 1;
      return logIn(result);
    };
    return route(sent, edge, resend, client);
  }
}
