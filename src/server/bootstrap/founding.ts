import { createHash } from 'node:crypto';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { MeetResponse } from '../../gen/keychaindb/v1/raft.js';
import { everyoneIn } from '../../model/view.js';

/*
 * R35: what an empty server does with the answers of the servers that `--cluster` names. Pure.
 *
 * Founding has three steps, and each needs an answer from every named server. A server stores a random token. When all have one, it
 * pledges its token to the cluster whose id is the hash of the list and all tokens. When all have pledged the same, it founds that
 * cluster. A token is pledged once: if another server loses its disk meanwhile, all begin again with new tokens.
 *
 * So a vote of a founder belongs to one store, and a store that replaces it can't claim that vote. Nor can two stores X and Y found
 * different clusters, if each took part in both foundings. X has pledged to Y's cluster before it drew its last token, and Y to X's
 * before it drew its own. But each of these pledges covers the last token of the other, so each token would be older than the other.
 */

/** host:port by server id. */
export type ServerList = ReadonlyMap<string, string>;

export interface Survey {
  readonly own: MeetResponse;
  readonly list: ServerList;
  /** By the id in the list, for every other server. A text says why there is no answer. */
  readonly answers: ReadonlyMap<string, MeetResponse | string>;
  /** A member of some cluster that has called this server: lately, or at any time if the list lacks it. */
  readonly caller: string | undefined;
  /** The server has listened for so long that a member would have called it. */
  readonly hasListened: boolean;
  readonly isSpare: boolean;
  readonly mayFound: boolean;
}

export type FoundingStep =
  | { readonly type: 'wait'; readonly why: string }
  /** `isFirst` is true for one server of the list, which may restore a backup instead. */
  | { readonly type: 'drawToken'; readonly isFirst: boolean }
  | { readonly type: 'pledge'; readonly clusterId: string }
  | { readonly type: 'found' }
  | {
      readonly type: 'join';
      readonly clusterId: string;
      readonly addresses: readonly string[];
      /** Set if the only member that answers is this witness. */
      readonly loneWitness?: string;
    };

/** The same order on every machine, with s2 before s10. */
export function inOrder(list: ServerList): readonly (readonly [string, string])[] {
  return [...list].sort(([a], [b]) => a.length - b.length || (a < b ? -1 : 1));
}

export function listText(list: ServerList): string {
  return inOrder(list)
    .map((entry) => entry.join('='))
    .join(',');
}

export function foundingStep(survey: Survey): FoundingStep {
  const { own, list } = survey;
  const others = [...survey.answers].flatMap(([named, answer]) =>
    typeof answer === 'string' ? [] : { ...answer, named, address: list.get(named) ?? '' },
  );
  const members = others.filter(({ clusterId }) => clusterId !== '');
  if (members.some(({ clusterId }) => clusterId === own.pledge)) return { type: 'found' };
  if (new Set(members.map(({ clusterId }) => clusterId)).size > 1) {
    const found = members.map(({ address, clusterId }) => `${address} to ${clusterId}`).join(', ');
    const why = `the named servers belong to different clusters (${found}): name only those of one cluster`;
    return { type: 'wait', why };
  }
  // A server of another name may be a stranger at a recycled address.
  const member = members.find(({ id, named }) => id === named);
  if (member !== undefined) {
    const addresses = members.map((m) => m.address);
    const isLone = members.every(({ isWitness }) => isWitness);
    return {
      type: 'join',
      clusterId: member.clusterId,
      addresses,
      ...(isLone && { loneWitness: member.id }),
    };
  }
  const witnesses = [own, ...others].flatMap(({ id, isWitness }) => (isWitness ? id : []));
  const why = whyNotFound(survey) || whyNotWitnesses(witnesses, list);
  if (why !== '') return { type: 'wait', why };
  const first = inOrder(list).find(([id]) => !witnesses.includes(id));
  return agree(own, others, first?.[0] === own.id);
}

/** V1: '' if a cluster may begin with these witnesses. */
function whyNotWitnesses(witnesses: readonly string[], list: ServerList): string {
  if (witnesses.length > 1)
    return `a cluster has at most one witness, and ${witnesses.toSorted().join(', ')} run with --witness: keep it for one of them`;
  return witnesses.length < list.size
    ? ''
    : 'a witness has no data: name servers in --cluster, too';
}

/** '' if all named servers are empty, have equal lists, and may found a cluster. */
function whyNotFound(survey: Survey): string {
  const { own, list, answers, caller, hasListened, isSpare, mayFound } = survey;
  const obstacles = [...answers].flatMap(([id, answer]) => {
    const server = `${id} at ${list.get(id)}`;
    if (typeof answer === 'string') return `${server} does not answer (${answer})`;
    if (answer.id !== id) return `${server} has --id ${answer.id}`;
    if (answer.list === '') return `${server} has data`;
    if (answer.records !== own.records) return `${server} runs another release`;
    return answer.list === own.list ? [] : `${server} has another list (${answer.list})`;
  });
  const found = ['no named server has a cluster', ...obstacles].join('; ');
  if (isSpare) return `${found}. A server with --spare founds none`;
  if (!mayFound) return `${found}. With --initial-cluster-state existing, ${own.id} founds none`;
  if (!list.has(own.id)) return `${found}. ${own.id} founds none, as --cluster does not name it`;
  if (caller !== undefined)
    return `${found}. ${caller} belongs to a cluster and calls this address, or has done so: ${own.id} founds none. Add that server to --cluster. If its cluster is gone for good, stop ${own.id} and empty its data directory`;
  if (obstacles.length > 0)
    return `${found}. A new cluster needs all named servers, empty and with equal lists`;
  return hasListened ? '' : 'it listens for members of a former cluster';
}

function agree(own: MeetResponse, others: readonly MeetResponse[], isFirst: boolean): FoundingStep {
  const waitFor = (late: readonly MeetResponse[]): FoundingStep => ({
    type: 'wait',
    why: `not ready to found the cluster: ${late.map(({ id }) => id).join(', ')}. If this lasts, read the log there`,
  });
  if (own.token === '') return { type: 'drawToken', isFirst };
  const tokenless = others.filter(({ token }) => token === '');
  if (tokenless.length > 0) return waitFor(tokenless);
  const tokens = [own, ...others].map(({ id, token }) => `${id}=${token}`).sort();
  const clusterId = createHash('sha256').update(`${own.list} ${tokens}`).digest('hex').slice(0, 32);
  const unpledged = others.filter(({ pledge }) => pledge !== clusterId);
  if (own.pledge === clusterId)
    return unpledged.length > 0 ? waitFor(unpledged) : { type: 'found' };
  if (own.pledge !== '') return { type: 'drawToken', isFirst };
  // These servers are about to draw new tokens.
  const outdated = unpledged.filter(({ pledge }) => pledge !== '');
  return outdated.length > 0 ? waitFor(outdated) : { type: 'pledge', clusterId };
}

/** A text says why there is no answer. A member also shows its view, once it has one. */
export type RestoreAnswer =
  string | (Pick<MeetResponse, 'id' | 'clusterId'> & { readonly view?: View | undefined });

export interface RestoreSurvey {
  readonly id: string;
  readonly list: ServerList;
  /** Identifies the backup in the data directory of this server. */
  readonly restoredFrom: string;
  readonly answers: ReadonlyMap<string, RestoreAnswer>;
}

export type RestoringStep =
  | { readonly type: 'wait'; readonly why: string }
  | { readonly type: 'begin' }
  | { readonly type: 'join'; readonly view: View; readonly address: string };

/**
 * R39: each restore makes a cluster of its own, and an operator may restore on every server. So a restored server begins its cluster only
 * if all servers before it in the list are empty. Of any two, the later one then waits for the earlier one, and joins it.
 */
export function restoringStep({ id, list, restoredFrom, answers }: RestoreSurvey): RestoringStep {
  const order = inOrder(list);
  const members = order.flatMap(([named, address]) => {
    const answer = answers.get(named);
    const isMember = typeof answer === 'object' && answer.id === named && answer.clusterId !== '';
    return isMember ? { ...answer, address } : [];
  });
  // A cluster in which this server has run stems from an earlier restore. The operator wants the backup again, and not its later writes.
  const isNewTo = (view: View): boolean =>
    everyoneIn(view).every((node) => node.id !== id || node.incarnation === 0);
  const same = members.find(({ view }) => view?.restoredFrom === restoredFrom);
  // One of the views may be old.
  const isNew = members.every(({ view }) => view?.restoredFrom !== restoredFrom || isNewTo(view));
  if (same?.view !== undefined && isNew)
    return { type: 'join', view: same.view, address: same.address };
  const [other] = members;
  if (other !== undefined) {
    const why = `it holds a restored backup, but ${other.id} at ${other.address} runs in cluster ${other.clusterId}, which has other data. To use the backup, stop the servers of that cluster and start them with empty data directories. To join them, start ${id} with an empty one`;
    return { type: 'wait', why };
  }
  const earlier = order.slice(
    0,
    Math.max(
      0,
      order.findIndex(([named]) => named === id),
    ),
  );
  const silent = earlier.flatMap(([named]) =>
    typeof answers.get(named) === 'object' ? [] : named,
  );
  if (silent.length === 0) return { type: 'begin' };
  const why = `it holds a restored backup, and so may these servers before it in the list, which do not answer: ${silent.join(', ')}. Start them, or take them off the list of ${id}`;
  return { type: 'wait', why };
}
