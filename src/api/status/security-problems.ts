import { lenientRemedies, lenientWarning } from '../../rpc/client-auth.js';
import { lasting, type Problem, type Situation, step } from './problems.js';

/** These leave a cluster healthy: an upgrade brings them up, and waits for health after each server. */
export function securityProblems({ chain, participants }: Situation): readonly Problem[] {
  if (chain.view === undefined || chain.view.strictFlags) return [];
  const servers = participants.filter(({ heard }) => heard?.vitals?.clientAuthUnset);
  const ids = new Set([...servers.map(({ member }) => member.id), chain.clientAuthUnset]);
  const steps = lenientRemedies.map((text) => step(text));
  return [...ids].flatMap((id) =>
    id === undefined ? [] : lasting('client-auth-unset', id, lenientWarning(id), steps),
  );
}
