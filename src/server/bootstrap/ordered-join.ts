import { toHex } from '../../base/bytes.js';
import { pause } from '../../base/clock.js';
import { isUnanswered, KeychainError } from '../../base/errors.js';
import { CoordinatorService } from '../../gen/keychaindb/v1/coordinator.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import { askAll } from '../ask-all.js';
import { type Host, verbsOf } from '../host.js';
import { checkReachable } from '../reachable.js';
import { WaitReason } from '../waiting.js';
import type { Starting } from './inspect.js';
import { type ClusterFacts, type JoiningStep, joiningStep, type Order } from './joining.js';
import { joinerOf, perform } from './joining-server.js';

/*
 * The shell of joining.ts for `--join` and `--replace`, and for a damaged coordinator without `--cluster`.
 *
 * `--join` may name an address for clients, or a coordinator of 0.1.0. So these processes use only the status calls, which do not list the
 * names of removed coordinators. They learn those from refusals, and admission.ts checks a name again before it votes.
 */

/** Milliseconds that one request to the cluster may take, and the pause before it is sent again. */
const tryMs = 10_000;
const pauseMs = 500;
/** Milliseconds that a named server may take to say which cluster it belongs to. */
const findMs = 1_500;

export interface Joined {
  /** The name of the new coordinator; undefined: there are enough, or the server is a spare. */
  readonly name: string | undefined;
  readonly coordinators: readonly string[];
  readonly isSpare: boolean;
}

/** Asks until the running cluster has admitted this server. Rejects with a refusal that lasts. */
export async function joinAsOrdered(
  own: Starting,
  addresses: readonly string[],
  hasData: boolean,
): Promise<Joined> {
  const { id, address, named, replaces, host } = own;
  const { clock, handshake } = host;
  if (replaces !== undefined && named.every((each) => each === address)) {
    const message = `--replace needs a running server to ask, and no other one is named: start ${id} with --join and the other servers, without --initial-cluster`;
    throw new KeychainError('BAD_REQUEST', message);
  }
  const admin = verbsOf(addresses, host);
  const join = new OrderedJoin(own, { replaces, hasData });
  const reason = new WaitReason(id, host);
  for (; ; await pause(clock, pauseMs)) {
    try {
      if (handshake.cluster.hex === '') handshake.cluster.adopt(await clusterAt(addresses, host));
      if (!hasData) {
        const { members } = await admin.status(tryMs, true);
        await checkReachable(
          own,
          Object.values(members).filter((at) => at !== address),
        );
      }
      return await join.run(admin);
    } catch (thrown) {
      const error = KeychainError.from(thrown);
      if (!isUnanswered(error) && !['MEMBER_BEHIND', 'STALE_EPOCH'].includes(error.reason))
        throw error;
      reason.set(`not admitted yet: ${error.message}`);
    }
  }
}

export class OrderedJoin {
  readonly #own: Starting;
  #order: Order;
  readonly #removed = new Set<string>();

  constructor(own: Starting, order: Order) {
    this.#own = own;
    this.#order = order;
  }

  /** Takes steps until the process is admitted. Rejects with the first refusal, and can then be called again. */
  async run(admin: ClusterVerbs, before?: (step: JoiningStep) => Promise<void>): Promise<Joined> {
    for (;;) {
      const facts = await this.#facts(admin);
      const step = joiningStep({ ...joinerOf(this.#own), order: this.#order }, facts);
      if (step.type === 'wait') throw new KeychainError(step.reason ?? 'MEMBER_EXISTS', step.why);
      await before?.(step);
      const coordinators = facts.group.members.map(({ address }) => address);
      if (!(await this.#take(step, facts, admin))) continue;
      const name = step.type === 'addCoordinator' ? step.name : undefined;
      return { name, coordinators, isSpare: 'isSpare' in step && step.isSpare };
    }
  }

  /** True: it was the last step. */
  async #take(step: JoiningStep, facts: ClusterFacts, admin: ClusterVerbs): Promise<boolean> {
    const addsSpare = step.type === 'addNode' && step.isSpare;
    if (step.type === 'removeNode') this.#order = { ...this.#order, wasSpare: step.isSpare };
    try {
      await perform(step, this.#own, facts, admin);
    } catch (thrown) {
      // At an address for clients a spare is no operator. Its heartbeats still ask, and get the reason of any other refusal.
      const { reason } = KeychainError.from(thrown);
      if (addsSpare && !isUnanswered(thrown)) return true;
      if (step.type !== 'addCoordinator' || reason !== 'MEMBER_REMOVED') throw thrown;
      this.#removed.add(step.name);
      return false;
    }
    if (step.type === 'removeCoordinator') this.#removed.add(step.name);
    return addsSpare || step.type === 'placed' || step.type === 'addCoordinator';
  }

  async #facts(admin: ClusterVerbs): Promise<ClusterFacts> {
    const { hasData, wasSpare } = this.#order;
    // A restart must not need a leader, so it begins with the view of any coordinator.
    const view = await admin.members(tryMs, hasData && wasSpare === undefined);
    const { members: addresses, coordinators } = await admin.status(tryMs);
    const members = Object.entries(addresses).flatMap(([id, address]) =>
      this.#removed.has(id) ? [] : { id, address, learner: false, seen: true },
    );
    // A coordinator with an empty log knows no group. With its answer this server would have nobody to ask, and block all later joins.
    if (members.length === 0) throw new KeychainError('NO_LEADER', 'no group is known yet');
    return { group: { members, removed: [...this.#removed] }, view, nodes: [], coordinators };
  }
}

/** R34: the one cluster that answers at these addresses. Rejects with NO_LEADER if none does, or several do. */
async function clusterAt(addresses: readonly string[], { network }: Host): Promise<Uint8Array> {
  const ask = async (address: string) => {
    const { view } = await network.call(
      address,
      CoordinatorService.getMembers,
      { stale: true },
      { timeoutMs: findMs },
    );
    if (!view?.clusterId.byteLength)
      throw new KeychainError('NO_LEADER', `${address} knows no cluster yet`);
    return { address, clusterId: view.clusterId };
  };
  const { answers: found, errors } = await askAll(addresses, ask);
  const [first] = found;
  if (first === undefined) {
    // A refusal that lasts, such as that of a certificate, says more than a server that is down.
    throw (
      errors.find((error) => !isUnanswered(error)) ??
      new KeychainError(
        'NO_LEADER',
        errors.map(({ message }) => message).join('; ') || 'no other server is named',
      )
    );
  }
  if (found.every(({ clusterId }) => toHex(clusterId) === toHex(first.clusterId)))
    return first.clusterId;
  const list = found
    .map(({ address, clusterId }) => `${address} to ${toHex(clusterId)}`)
    .join(', ');
  throw new KeychainError(
    'NO_LEADER',
    `the named servers belong to different clusters (${list}): name only those of one cluster`,
  );
}
