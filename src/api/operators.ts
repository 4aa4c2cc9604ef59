import { noBytes } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import type { GetAuthResponse } from '../gen/keychaindb/v1/kv.js';
import { RecoveryService } from '../gen/keychaindb/v1/recovery.js';
import { TelemetryService } from '../gen/keychaindb/v1/telemetry.js';
import { whyNoOperator } from '../model/auth/claim.js';
import { askedOf, responseTo } from '../model/operations/lookup.js';
import { claimedUser } from '../proxy/login/audit.js';
import type { ProxyHandle } from '../proxy/runtime.js';
import { notOperator } from '../rpc/access.js';
import { certifiedUser } from '../rpc/certified-user.js';
import type { OperatorCheck } from '../rpc/guard.js';
import type { Peer } from '../rpc/identity.js';
import { failureOf } from '../rpc/operations.js';
import type { AuditLog } from '../telemetry/audit-log.js';

/** Milliseconds that the nodes may take to identify the caller. Clients wait 1.5 s for the whole call (rpc/retry/cluster-verbs.ts). */
const timeoutMs = 1_000;

const polledPaths: readonly string[] = [
  TelemetryService.getTrace.path,
  TelemetryService.getLoad.path,
];

/** Keeps the verbs of operators for operators. Coordinators know no users, so the proxy asks a node. */
export class Operators implements OperatorCheck {
  readonly #proxy: Pick<ProxyHandle, 'execute' | 'state'>;
  readonly #isOpen: () => boolean;
  readonly #report: AuditLog;

  /**
   * @param isOpen may strangers use the peer ports?
   * @param report writes the audit log
   */
  constructor(
    proxy: Pick<ProxyHandle, 'execute' | 'state'>,
    isOpen: () => boolean,
    report: AuditLog = () => undefined,
  ) {
    this.#proxy = proxy;
    this.#isOpen = isOpen;
    this.#report = report;
  }

  /** Throws the reason why the caller may not make a call. @param path of the gRPC method */
  async permit(path: string, token: string | undefined, peer: Peer): Promise<void> {
    const uncertified = notOperator(peer, path);
    const caller = { verb: path, user: claimedUser(token), address: peer.address };
    try {
      if (uncertified !== undefined) await this.#permitRoot(path, token, uncertified);
      else if (!(await this.#permitCertified(token, peer)))
        caller.user = certifiedUser(token) ?? '';
    } catch (thrown) {
      this.#report({ ...caller, reason: KeychainError.from(thrown).reason });
      throw thrown;
    }
    // The console asks for traces and the load again and again: without a name these lines would tell nothing.
    if (caller.user === '' && polledPaths.includes(path)) return;
    this.#report({ ...caller, reason: '' });
  }

  /**
   * The login of an operator stands for the certificate of one, if the cluster needs users. The chain has to say so now: the users of a
   * node that was left behind may be old. But `recover` is for a cluster that cannot say so.
   */
  async #permitRoot(
    path: string,
    token: string | undefined,
    uncertified: KeychainError,
  ): Promise<void> {
    const isRecovery = path === RecoveryService.recover.path;
    const status = await (isRecovery ? this.#ask(token) : this.#statusOf(token, false));
    if (status?.enabled !== true) throw uncertified;
    this.#decide(status);
  }

  /**
   * For a caller with an operator's certificate, or without TLS. False: the call is permitted, though no node has checked the token. If no
   * node answers, operators need these verbs to repair the cluster. Then only those pass who could also call a peer port.
   */
  async #permitCertified(token: string | undefined, { hasTls }: Peer): Promise<boolean> {
    const status = await this.#ask(token);
    if (status === undefined && (hasTls || this.#isOpen())) return false;
    if (status === undefined) throw nobodyKnows();
    this.#decide(status);
    return status.enabled;
  }

  #decide(status: GetAuthResponse): void {
    const refusal = whyNoOperator(status);
    if (refusal !== undefined) throw refusal;
  }

  /** Undefined: no node answers. */
  async #ask(token: string | undefined): Promise<GetAuthResponse | undefined> {
    const { nodes, near, view } = this.#proxy.state;
    const isReachable = [...nodes.values()].some(({ connected }) => connected);
    // After a start without a quorum there is no view, and all members may be lost. The store of this server still knows the users.
    if (near.address !== '' && (view === undefined || !isReachable))
      return this.#statusOf(token, true);
    if (!isReachable) return undefined;
    // Any node's answer counts only if the chain gives none. Both are asked at once, or the client would give up first.
    const local = this.#statusOf(token, true);
    local.catch(() => undefined);
    return (await this.#statusOf(token, false)) ?? local;
  }

  async #statusOf(token: string | undefined, local: boolean): Promise<GetAuthResponse | undefined> {
    const operation = askedOf('getAuth', { local, summary: true });
    const { result } = await this.#proxy.execute({
      id: 0,
      timeoutMs,
      trace: noBytes,
      token,
      operation,
    });
    const status = responseTo('getAuth', result);
    if (status !== undefined) return status;
    const error = failureOf(result);
    if (error.status === 'UNAUTHENTICATED') throw error;
    return undefined;
  }
}

function nobodyKnows(): KeychainError {
  const message =
    "no node answers, so nobody can say whether you are an operator: start a server that has data, or use an operator's certificate";
  return new KeychainError('NOT_SERVING', message);
}
