import { bytesText, numberText } from '../../base/number-text.js';
import { escaped } from '../../base/terminal-text.js';
import type { NearLimit } from '../../gen/keychaindb/v1/coordinator.js';
import {
  clientCommand,
  mebibytes,
  type Problem,
  persistent,
  type Situation,
  type Step,
  step,
} from './problems.js';

interface LimitRow {
  /** Each node has a limit of its own. */
  readonly isOfNode: boolean;
  usage(used: number, max: number): string;
  /** What is refused at the limit. */
  readonly refused: string;
  steps(situation: Situation): Step[];
}

const top = (situation: Situation): Step =>
  step('find the heaviest clients', clientCommand(situation, ['top'], []));

const rows: Readonly<Record<string, LimitRow>> = {
  leases: {
    isOfNode: false,
    usage: (used, max) => `${used} of at most ${max} leases`,
    refused: 'new leases, locks and writes with a TTL',
    steps: (situation) => [
      top(situation),
      step('let programs revoke their leases, share them, or use shorter TTLs'),
    ],
  },
  keys: {
    isOfNode: true,
    usage: (used, max) => `${used} of the ${max} keys that its memory allows`,
    refused: 'writes that add data',
    steps: () => [
      step('restart the servers, one at a time, with more memory'),
      step('or delete keys, and then compact the history'),
    ],
  },
  users: {
    isOfNode: false,
    usage: (used, max) => `${mebibytes(used)} of at most ${mebibytes(max)} of users and roles`,
    refused: 'new users, roles and permissions',
    steps: () => [step('remove unused users and roles, or grant prefixes in place of single keys')],
  },
  watches: {
    isOfNode: true,
    usage: (used, max) => `${used} of at most ${max} watches`,
    refused: 'new watches',
    steps: (situation) => [
      top(situation),
      step('let programs close their watches, or watch a prefix in place of its keys'),
      step('or spread the clients over more servers'),
    ],
  },
};

/** One problem for each limit, from the node that is nearest to it. */
export function limitProblems(situation: Situation): readonly Problem[] {
  const reports = situation.participants.flatMap(({ member: { id }, heard, isDown }) =>
    isDown ? [] : (heard?.vitals?.nearLimits?.limits ?? []).map((limit) => ({ id, ...limit })),
  );
  reports.sort((a, b) => b.used / b.max - a.used / a.max);
  const ofCluster = Object.entries(rows).flatMap(([name, { isOfNode, usage, refused, steps }]) => {
    const limit = reports.find((each) => each.name === name);
    if (limit === undefined) return [];
    const { id, used, max } = limit;
    const effect = used >= max ? `${refused} are refused` : `at the limit, ${refused} are refused`;
    const message = `${isOfNode ? id : 'the cluster'} has ${usage(used, max)}, ${heaviestOf(limit)}; ${effect}`;
    const kind = used >= max ? 'limit-reached' : 'limit-near';
    return persistent(kind, isOfNode ? id : '', message, steps(situation));
  });
  const ofQuota = reports.find(({ name }) => name.startsWith('quota-'));
  return ofQuota === undefined ? ofCluster : [...ofCluster, quotaProblem(ofQuota, situation)];
}

function quotaProblem({ name, used, max, heaviest }: NearLimit, situation: Situation): Problem {
  const usage =
    name === 'quota-keys'
      ? `${numberText(used)} of the ${numberText(max)} keys`
      : `${bytesText(used)} of the ${bytesText(max)}`;
  const effect = `${used >= max ? '' : 'at the limit, '}new keys there are refused`;
  const message = `the prefix ${heaviest} has ${usage} that its quota allows; ${effect}`;
  return persistent(used >= max ? 'quota-reached' : 'quota-near', '', message, [
    step(
      'see all quotas, then delete keys or raise the quota',
      clientCommand(situation, ['quota', 'ls'], []),
    ),
    top(situation),
  ]);
}

function heaviestOf({ name, heaviest, heaviestShare }: NearLimit): string {
  const percent = Math.round(100 * heaviestShare);
  const share = `about ${percent} % of them`;
  if (name === 'users')
    return percent === 0 ? 'spread over many users' : `${share} for the role ${escaped(heaviest)}`;
  if (percent === 0) return name === 'leases' ? 'nearly all without a key' : 'under many prefixes';
  return `${share} for ${heaviest === '' ? 'keys without a prefix' : `the prefix ${heaviest}`}`;
}
