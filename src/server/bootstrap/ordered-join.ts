import { toHex } from '../../base/bytes.js';
import { isUnanswered, KeychainError } from '../../base/errors.js';
import { CoordinatorService } from '../../gen/keychaindb/v1/coordinator.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import { askAll } from '../ask-all.js';
import { type Host, verbsOf } from '../host.js';
import { checkReachable } from '../reachable.js';
import { WaitReason } from '../waiting.js';
import type { Starting } from './inspect.js';
import { Join, orderedAskMs, type TakenStep } from './joining-server.js';

/** Milliseconds that a named server may take to say which cluster it belongs to. */
const findMs = 1_500;

/** A server with `--join` or `--replace`, until the running cluster has admitted it. */
export class OrderedServer {
  readonly #own: Starting;
  readonly #addresses: readonly string[];
  readonly #hasData: boolean;
  readonly #admin: ClusterVerbs;
  readonly #join: Join;
  readonly #reason: WaitReason;

  /** Throws BAD_REQUEST if there is nobody to ask. */
  constructor(own: Starting, addresses: readonly string[], hasData: boolean) {
    const { id, address, named, replaces, host } = own;
    if (replaces !== undefined && named.every((each) => each === address)) {
      const message = `--replace needs a running server to ask, and no other one is named: start ${id} with --join and the other servers, without --initial-cluster`;
      throw new KeychainError('BAD_REQUEST', message);
    }
    this.#own = own;
    this.#addresses = addresses;
    this.#hasData = hasData;
    this.#admin = verbsOf(addresses, host);
    this.#join = new Join(own, { order: { replaces, hasData } });
    this.#reason = new WaitReason(id, host);
  }

  /** Returns the last step; undefined: it is not admitted yet. Rejects with a refusal that lasts. */
  async attempt(): Promise<TakenStep | undefined> {
    const { id, address, replaces, host } = this.#own;
    const { cluster } = host.handshake;
    try {
      if (cluster.hex === '') cluster.adopt(await clusterAt(this.#addresses, host));
      if (!this.#hasData) {
        const { members } = await this.#admin.status(orderedAskMs, true);
        const others = Object.values(members).filter((at) => at !== address);
        await checkReachable(this.#own, others);
      }
      return await this.#join.obey(this.#admin);
    } catch (thrown) {
      const error = KeychainError.from(thrown);
      if (error.reason === 'MEMBER_EXISTS' && replaces === undefined && !this.#hasData) {
        const message = `${error.message}. If its disk is lost, start it once with --replace ${id}`;
        throw new KeychainError(error.reason, message, error.metadata);
      }
      if (!isUnanswered(error) && !['MEMBER_BEHIND', 'STALE_EPOCH'].includes(error.reason))
        throw error;
      this.#reason.set(`not admitted yet: ${error.message}`);
      return undefined;
    }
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
