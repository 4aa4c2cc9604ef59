import type { ComponentChild } from 'preact';
import { useEffect, useMemo, useRef } from 'preact/hooks';
import { Refusal } from '../model/refusal.js';
import { type AuthAnswer, type KeyRange, readableRanges } from '../model/rights.js';
import { phaseOf } from '../model/time-line.js';
import { useAsked } from './asked.js';
import { report, status, tick } from './live.js';
import { Doubted, Panel } from './panel.js';
import { ask, changesOfRights, loginRefusal, readsLocally } from './request.js';
import { rangeQuery } from './stored.js';

interface Rights {
  readonly readable: readonly KeyRange[];
  readonly isRoot: boolean;
}

interface Props {
  readonly view: (rights: Rights) => ComponentChild;
}

/** Ticks between two requests for the rights, while the cluster is healthy. */
const calmTicks = 2;

const ownStore = new Refusal(0, '', "this is a server's own copy, which no quorum confirms");

/** Shows a view of the keys that the user may read. Without a quorum, that view reads a server's own store. */
export function WithRights({ view }: Props) {
  const isInDoubt = readsLocally.value || report.value?.problems.length !== 0;
  const asked = useAsked(askRights, [], Math.floor(tick.value / (isInDoubt ? 1 : calmTicks)));
  const granted = useRights(asked.answer);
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
  if (granted === undefined) return <Panel of={asked}>{() => null}</Panel>;
  return <Doubted.Provider value={doubt}>{view(granted)}</Doubted.Provider>;
}

/** For a view that only some users may see. */
export function FollowRights() {
  const round = Math.floor(tick.value / calmTicks);
  useRights(
    useAsked((signal) => ask<AuthAnswer>('/v1/auth?local=true', { signal }), [], round).answer,
  );
  return null;
}

function useRights(answer: AuthAnswer | undefined): Rights | undefined {
  const granted = useMemo(() => answer && rightsIn(answer), [answer]);
  const text = granted && JSON.stringify([granted.isRoot, granted.readable.map(rangeQuery)]);
  const known = useRef<string>(undefined);
  useEffect(() => {
    if (text !== undefined && known.current !== undefined) changesOfRights.value += 1;
    known.current = text;
  }, [text]);
  return granted;
}

function rightsIn(answer: AuthAnswer): Rights {
  return { readable: readableRanges(answer), isRoot: answer.isRoot || !answer.enabled };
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
    const answer = await ask<AuthAnswer>('/v1/auth', { signal, timeoutMs: 2_000 });
    readsLocally.value = false;
    return answer;
  } catch (error) {
    if (!(error instanceof Refusal) || !error.isOutage) throw error;
    const answer = await ask<AuthAnswer>('/v1/auth?local=true', { signal });
    readsLocally.value = true;
    return answer;
  }
}
