import { isUnanswered, KeychainError } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import { say } from '../../base/terminal-text.js';
import { listedIn, removedIn } from '../../model/view.js';
import { tcpProber } from '../../net/dial/probe.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import { command } from '../flags/command.js';
import { initialCluster } from '../flags/parsers.js';
import { confirm } from '../terminal/input.js';
import { print } from '../terminal/output.js';
import { failed } from '../terminal/process.js';
import {
  ask,
  type ClientFlags,
  clientFlags,
  connectorAs,
  connectorOf,
  untrustedCluster,
  yesFlags,
} from './client-command.js';
import { waitReasons } from './waiting-servers.js';

/* The Helm chart runs this command around each change that may resize a StatefulSet. */

const attemptsMax = 5;

/** By the name of each set, the number of its servers that stay. */
type Sizes = ReadonlyMap<string, number>;

type TrimFlags = ClientFlags & {
  readonly ifRunning: boolean;
  readonly cluster?: ReadonlyMap<string, string>;
  readonly yes?: boolean;
};

export const trim = command('trim', {
  help: 'Resize numbered servers, as of a StatefulSet: db=3 removes db-3, db-4 and so on, and admits db-0 to db-2 if they were removed.',
  examples: ['member trim db=3 db-replica=0'],
  args: { '<sizes...>': { help: 'Each size is NAME=COUNT.' } },
  flags: {
    ...clientFlags,
    '--if-running': { help: 'Succeed without a change if no cluster answers.', default: false },
    '--cluster <id=host:port,…>': {
      help: 'List the present servers. If one of them must leave, --if-running needs an answer.',
      parse: initialCluster,
    },
    ...yesFlags,
  },
  async run({ sizes }, flags) {
    try {
      const removed = await trimCluster(new Map(sizes.map(sizeOf)), flags);
      if (removed === undefined) say('no cluster answers, so no server was removed');
      else if (removed.length === 0) say('the cluster has no such servers');
      if (flags.output === 'json') print(JSON.stringify({ removed: removed ?? [] }));
      return exitCodes.ok;
    } catch (error) {
      return failed(error);
    }
  },
});

function sizeOf(text: string): readonly [string, number] {
  const [, name, count] = /^([^=]+)=(\d+)$/.exec(text) ?? [];
  if (name !== undefined) return [name, Number(count)];
  throw new KeychainError('BAD_REQUEST', `"${text}" is not NAME=COUNT, such as db=3`);
}

/** Resolves with the removed servers; undefined: no cluster answers. */
async function trimCluster(sizes: Sizes, given: TrimFlags): Promise<readonly string[] | undefined> {
  // Before the first installation there are no certificates either.
  const probes = await Promise.all(given.endpoints.map((at) => tcpProber.probe(at, given.timeout)));
  const endpoints = given.endpoints.filter((_, i) => probes[i] === 'accepted');
  if (endpoints.length === 0 && given.ifRunning) return passUnanswered(sizes, given);
  const flags = endpoints.length === 0 ? given : { ...given, endpoints };
  const distrust = await untrustedCluster(flags);
  if (distrust !== undefined) throw distrust;
  const client = (await connectorAs(flags))();
  return ask(client, flags, async (verbs) => {
    const ids = await surplusServers(verbs, sizes, flags.timeout).catch(async (error: unknown) => {
      if (!flags.ifRunning || !isUnanswered(error)) throw error;
      // Servers that wait for their bootstrap have no quorum to lose, and a shorter list may be what they need.
      const waiting = await waitReasons(endpoints, connectorOf(flags));
      return waiting.length === endpoints.length ? undefined : passUnanswered(sizes, flags);
    });
    if (ids?.length) await confirm(`The cluster loses ${ids.join(', ')} for good.`, flags);
    await removeAll(
      ids ?? [],
      async (id) => {
        await verbs.removeMember({ id, expectedEpoch: 0 }, flags.timeout);
        say(`${id} was removed: stop it, and delete its data directory`);
      },
      () => surplusServers(verbs, sizes, flags.timeout),
    );
    if (ids !== undefined) await readmit(verbs, sizes, flags.timeout);
    return ids;
  }).finally(() => client.close());
}

/** A StatefulSet grows with the ids that it has had before. They then join by their own flags. */
async function readmit(verbs: ClusterVerbs, sizes: Sizes, timeoutMs: number): Promise<void> {
  for (const { id } of removedIn(await verbs.members(timeoutMs, true))) {
    if (!sizes.has(numbered(id).name) || isSurplus(id, sizes)) continue;
    await verbs.readmitMember({ id }, timeoutMs);
    say(`${id} may join again`);
  }
}

/** A silent cluster may be down or behind a firewall. Either way, it would go on counting the votes of stopped servers. */
function passUnanswered(sizes: Sizes, { cluster, endpoints }: TrimFlags): undefined {
  const leaving = [...(cluster?.keys() ?? [])].filter((id) => isSurplus(id, sizes));
  if (leaving.length === 0) return;
  throw new KeychainError(
    'NOT_SERVING',
    `no cluster answers at ${endpoints.join(', ')}, so ${leaving.join(', ')} can't be removed, and stopping them may cost the quorum. Nothing was changed. Repair the cluster at its present size first, or check the network policies`,
  );
}

/** If the answer to a removal is lost, as when the leader changes, the cluster shows who is left. */
export async function removeAll(
  ids: readonly string[],
  remove: (id: string) => Promise<void>,
  listLeft: () => Promise<readonly string[]>,
): Promise<void> {
  for (let [left, attempt] = [ids, 1]; ; attempt += 1) {
    try {
      for (const id of left) await remove(id);
      return;
    } catch (error) {
      if (KeychainError.from(error).reason !== 'OUTCOME_UNKNOWN' || attempt === attemptsMax)
        throw error;
      say('the outcome of a removal is unknown: asking who is left');
      const listed = await listLeft().catch(() => Promise.reject(error));
      left = listed.filter((id) => ids.includes(id));
    }
  }
}

/** Servers that are down come first, because their removal never costs the majority. */
async function surplusServers(
  verbs: ClusterVerbs,
  sizes: Sizes,
  timeoutMs: number,
): Promise<readonly string[]> {
  // A cluster without a leader can remove nobody, but it can still show that nobody has to leave.
  const view = await verbs.members(timeoutMs).catch(() => verbs.members(timeoutMs, true));
  const { coordinators } = await verbs.status(timeoutMs);
  const surplus = [...view.others, ...listedIn(view)].filter(({ id }) => isSurplus(id, sizes));
  const down = surplus.filter(({ address }) =>
    coordinators.some((each) => each.address === address && !each.answered),
  );
  return [...new Set([...down, ...surplus].map(({ id }) => id))];
}

function numbered(id: string): { readonly name: string; readonly number: number } {
  const [, name = '', number] = /^(.+)-(\d+)$/.exec(id) ?? [];
  return { name, number: Number(number) };
}

function isSurplus(id: string, sizes: Sizes): boolean {
  const { name, number } = numbered(id);
  return number >= (sizes.get(name) ?? Infinity);
}
