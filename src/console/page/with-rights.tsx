import type { ComponentChild } from 'preact';
import { useEffect, useMemo } from 'preact/hooks';
import { Refusal } from '../model/refusal.js';
import { type AuthAnswer, type KeyRange, readableRanges } from '../model/rights.js';
import { phaseOf } from '../model/time-line.js';
import { useAsked } from './asked.js';
import { report, status, tick } from './live.js';
import { Doubted, Panel } from './panel.js';
import { ask, loginRefusal, readsLocally } from './request.js';

interface Rights {
  readonly readable: readonly KeyRange[];
  readonly isRoot: boolean;
}

interface Props {
  readonly view: (rights: Rights) => ComponentChild;
}

const ownStore = new Refusal(0, '', "this is a server's own copy, which no quorum confirms");

/** Shows a view of the keys that the user may read. Without a quorum, that view reads a server's own store. */
export function WithRights({ view }: Props) {
  // A healthy cluster is asked only once.
  const isInDoubt = readsLocally.value || report.value?.problems.length !== 0;
  const asked = useAsked(askRights, [], isInDoubt ? tick.value : 0);
  useEffect(
    () => () => {
      readsLocally.value = false;
    },
    [],
  );
  const doubt = useMemo(
    () => (readsLocally.value ? { cause: ownStore, since: lossTime() } : undefined),
    [readsLocally.value],
  );
  // The panels of the view show their own states.
  if (asked.answer === undefined) return <Panel of={asked}>{() => null}</Panel>;
  return (
    <Doubted.Provider value={doubt}>
      {view({
        readable: readableRanges(asked.answer),
        isRoot: asked.answer.isRoot || !asked.answer.enabled,
      })}
    </Doubted.Provider>
  );
}

/** When the coordinators last heard all members; undefined: they name no silent one. */
function lossTime(): number | undefined {
  const { answer, answeredAt = 0 } = status.peek();
  const silent = answer?.nodes.filter((node) => phaseOf(node) === 'silent') ?? [];
  if (silent.length === 0) return undefined;
  return answeredAt - Math.max(...silent.map(({ silentMs }) => silentMs ?? 0));
}

async function askRights(signal: AbortSignal): Promise<AuthAnswer> {
  const answer = await askEvenWithoutQuorum(signal);
  if (!answer.enabled || answer.caller !== '') return answer;
  loginRefusal.value = new Refusal(401, 'LOGIN_NEEDED', 'the cluster needs a user');
  throw loginRefusal.value;
}

/** The strong read of the users also shows whether the cluster has a quorum. A failover takes less than its timeout. */
async function askEvenWithoutQuorum(signal: AbortSignal): Promise<AuthAnswer> {
  try {
    const answer = await ask<AuthAnswer>('/v1/auth', {
      signal,
      headers: { 'x-keychaindb-timeout': '2s' },
    });
    readsLocally.value = false;
    return answer;
  } catch (error) {
    if (!(error instanceof Refusal) || !error.isOutage) throw error;
    const answer = await ask<AuthAnswer>('/v1/auth?local=true', { signal });
    readsLocally.value = true;
    return answer;
  }
}
