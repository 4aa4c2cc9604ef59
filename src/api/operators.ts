import { noBytes } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import { CoordinatorService, type View } from '../gen/keychaindb/v1/coordinator.js';
import type { GetAuthResponse } from '../gen/keychaindb/v1/kv.js';
import { RecoveryService } from '../gen/keychaindb/v1/recovery.js';
import { TelemetryService } from '../gen/keychaindb/v1/telemetry.js';
import { whyNoOperator } from '../model/auth/claim.js';
import { askedOf, responseTo } from '../model/operations/lookup.js';
import { holdsPlace } from '../model/view.js';
import { claimedUser } from '../proxy/login/audit.js';
import type { ProxyHandle } from '../proxy/runtime.js';
import { notOperator } from '../rpc/access.js';
import { certifiedUser } from '../rpc/certified-user.js';
import type { OperatorCall, OperatorCheck } from '../rpc/guard.js';
import { failureOf } from '../rpc/operations.js';
import type { ClusterVerbs } from '../rpc/retry/cluster-verbs.js';
import type { AuditLog } from '../telemetry/audit-log.js';

/*
 * R28 for the calls of operators. Coordinators know no users, so the proxy asks a node who the caller is. The node must have every
 * change of the users that was acknowledged before the call. A linearizable read proves that, but operators also need these calls
 * while the chain is down. Then the proxy reads the view from the leader, and asks its serving members: each has every committed entry.
 *
 * Any other node may have missed `auth enable`, or the deletion of an administrator. Its answer can refuse a caller. It admits one
 * only to the calls of `withoutMembers`.
 */

/** Each of the three questions takes at most a third of the caller's time, and at most so many milliseconds. */
const questionMsMax = 1_000;

const polledPaths: readonly string[] = [
  TelemetryService.getTrace.path,
  TelemetryService.getLoad.path,
];

/** A recovery makes the users of an old copy the cluster's users. The other calls help to find out why no member answers. */
const withoutMembers: readonly string[] = [
  RecoveryService.recover.path,
  CoordinatorService.recoverChain.path,
  TelemetryService.setLogLevel.path,
  ...polledPaths,
];

export interface OperatorsParts {
  readonly proxy: Pick<ProxyHandle, 'execute' | 'state'>;
  readonly cluster: Pick<ClusterVerbs, 'members'>;
  /** May strangers use the peer ports? A process that was down at the closing learns of it when it reaches the leader. */
  isOpen(): boolean;
  readonly audit?: AuditLog;
}

/** The question who a caller is. */
interface Question {
  readonly token: string | undefined;
  readonly timeoutMs: number;
}

/** What a node says of the caller; undefined: no node answers. */
type Answer = GetAuthResponse | undefined;

/** Keeps the calls of operators for operators. */
export class Operators implements OperatorCheck {
  readonly #parts: OperatorsParts;

  constructor(parts: OperatorsParts) {
    this.#parts = parts;
  }

  /** Throws the reason why the caller may not make a call. @param path of the gRPC method */
  async permit(path: string, call: OperatorCall): Promise<void> {
    const { audit } = this.#parts;
    const { token, connection } = call;
    const caller = { verb: path, user: claimedUser(token), address: connection.peer.address };
    try {
      const answer = await this.#check(path, call);
      // No node has checked the token, so the line must not repeat the name in it.
      if (answer?.enabled !== true) caller.user = certifiedUser(token) ?? '';
    } catch (thrown) {
      audit?.({ ...caller, reason: KeychainError.from(thrown).reason });
      throw thrown;
    }
    // The console asks for traces and the load again and again: without a name these lines would tell nothing.
    if (caller.user === '' && polledPaths.includes(path)) return;
    audit?.({ ...caller, reason: '' });
  }

  async #check(path: string, { token, timeoutMs, connection }: OperatorCall): Promise<Answer> {
    const question = { token, timeoutMs: Math.ceil(Math.min(timeoutMs / 3, questionMsMax)) };
    const uncertified = notOperator(connection.peer, path);
    const current = (await this.#askChain(question)) ?? (await this.#askMembers(path, question));
    const answer = current ?? (await this.#askAnyNode(question));
    // With TLS, root's login stands for an operator's certificate. Of the calls without members, only `recover` can't do without that.
    const isLogin = (path === RecoveryService.recover.path ? answer : current)?.enabled === true;
    if (uncertified !== undefined && !isLogin) throw uncertified;
    const refusal = answer && whyNoOperator(answer);
    if (refusal !== undefined) throw refusal;
    const isChecked = (withoutMembers.includes(path) ? answer : current) !== undefined;
    // The others pass only if they could also call a peer port.
    if (isChecked || connection.peer.hasTls || this.#parts.isOpen()) return answer;
    throw nobodyKnows();
  }

  get #reachesNodes(): boolean {
    return this.#parts.proxy.state.nodes.values().some(({ connected }) => connected);
  }

  async #askChain(question: Question): Promise<Answer> {
    const isHopeless = this.#parts.proxy.state.view === undefined || !this.#reachesNodes;
    return isHopeless ? undefined : this.#ask(question, { local: false });
  }

  /** Without a leader, this refuses a call that needs one. Otherwise the call would wait, and run unchecked when a leader is back. */
  async #askMembers(path: string, question: Question): Promise<Answer> {
    const view = await this.#parts.cluster.members(question.timeoutMs).catch((thrown: unknown) => {
      if (!withoutMembers.includes(path)) throw thrown;
    });
    if (view === undefined) return undefined;
    const asked = view.members.filter(holdsPlace).map(({ id }) => id);
    const answers = asked.map((node) => this.#askMember(node, view, question));
    // A dead member must not delay the answer of another one.
    const first = answers.map(async (answer) => (await answer) ?? Promise.all(answers).then(none));
    return asked.length === 0 ? undefined : Promise.race(first);
  }

  /** A node that has restarted takes no part in this view, and may run on an older disk. */
  async #askMember(node: string, { epoch }: View, question: Question): Promise<Answer> {
    const answer = await this.#ask(question, { local: true, node });
    return (answer?.served?.epoch ?? 0) >= epoch ? answer : undefined;
  }

  /** After a start without a quorum there is no view. The store of this server still has users. */
  async #askAnyNode(question: Question): Promise<Answer> {
    const isServer = this.#parts.proxy.state.near.address !== '';
    return isServer || this.#reachesNodes ? this.#ask(question, { local: true }) : undefined;
  }

  async #ask(
    question: Question,
    where: { readonly local: boolean; readonly node?: string },
  ): Promise<Answer> {
    const operation = askedOf('getAuth', { ...where, summary: true });
    const asked = { ...question, id: 0, trace: noBytes, operation };
    const { result } = await this.#parts.proxy.execute(asked);
    const answer = responseTo('getAuth', result);
    if (answer !== undefined) return answer;
    const error = failureOf(result);
    if (error.status === 'UNAUTHENTICATED') throw error;
    return undefined;
  }
}

function none(): undefined {}

function nobodyKnows(): KeychainError {
  const message =
    "no serving member answers, so nobody can say whether you are an operator: start one, or use an operator's certificate. If all are lost, run `keychaindb chain recover` first";
  return new KeychainError('NOT_SERVING', message);
}
