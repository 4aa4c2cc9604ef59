import { settlingMs } from '../../base/timing.js';
import { type LinkReport, LinkSymptom } from '../../gen/keychaindb/v1/coordinator.js';
import { holdsPlace, isShort } from '../../model/view.js';
import type { Participant } from './participants.js';
import { type Problem, persistent, type Situation, step, transient } from './problems.js';

/** Milliseconds without a commit that no failover explains. */
const stalledMsMax = 2_000;
/** Milliseconds within which all members notice that a server has died. */
const probeMs = 3_000;

interface Finding extends LinkReport {
  /** The node that has probed the link. */
  readonly by: string;
}

const mtu = 'compare the MTU of the interfaces, tunnels and switches between them';

const symptoms: Partial<
  Record<LinkSymptom, (a: string, b: string, how: string) => readonly [what: string, check: string]>
> = {
  [LinkSymptom.SILENT]: (a, b, how) => [
    `${a} cannot reach ${b} ${how}`,
    'check the names, routes and firewalls between them, in both directions',
  ],
  [LinkSymptom.LOSES_LARGE_OUT]: (a, b) => [`the link from ${a} to ${b} loses large messages`, mtu],
  [LinkSymptom.LOSES_LARGE_IN]: (a, b) => [`the link from ${b} to ${a} loses large messages`, mtu],
  [LinkSymptom.LOSES_LARGE]: (a, b) => [
    `the link between ${a} and ${b} loses large messages both ways`,
    mtu,
  ],
  [LinkSymptom.FLAPS]: (a, b) => [
    `the link between ${a} and ${b} flaps, or loses many packets`,
    'check the interfaces, cables and switches between them for errors and overload',
  ],
};

/** The bad links that concern this node (N1), or the proof that it waits for (N3). */
export function linkProblem(participant: Participant, situation: Situation): Problem | undefined {
  const { member } = participant;
  const { id } = member;
  const findings = findingsOf(participant, situation);
  const texts = findings.flatMap(({ by, peer, symptom, failure }) => {
    const { address } = situation.participants.find((p) => p.member.id === peer)?.member ?? {};
    const text = symptoms[symptom]?.(by, peer, `at ${address}${failure ? ` (${failure})` : ''}`);
    return text === undefined ? [] : [text];
  });
  const isOut = !holdsPlace(member) && !member.spare;
  if (texts.length > 0) {
    const message = [
      ...texts.map(([what]) => what),
      ...(isOut ? [`${id} stays out of the chain`] : []),
    ];
    // The node reaches the members, and they have missed it only since it came back: it may have a new IP address.
    const isNew = ({ by, symptom, symptomMs }: Finding): boolean =>
      by !== id && symptom === LinkSymptom.SILENT && symptomMs < settlingMs;
    if (participant.heard !== undefined && findings.every(isNew))
      return transient(
        'link-bad',
        id,
        message.join('; '),
        'wait: its name may be stale for a minute',
      );
    const checks = new Set(texts.map(([, check]) => check));
    return persistent(
      'link-bad',
      id,
      message.join('; '),
      Array.from(checks, (text) => step(text)),
    );
  }
  const [longest] = findings.toSorted((a, b) => b.proofMs - a.proofMs);
  if (!isOut || !longest?.proofMs) return undefined;
  const message = `the link between ${id} and ${longest.peer} has failed lately: ${id} joins when it has worked for ${Math.ceil(longest.proofMs / 1_000)} s more`;
  return transient('link-proving', id, message);
}

function findingsOf(
  { member, heard }: Participant,
  { participants }: Situation,
): readonly Finding[] {
  const serving = participants.filter((p) => holdsPlace(p.member) && p.heard && !p.isDown);
  const probers = serving.flatMap((p) => (p.heard?.vitals?.links === undefined ? [] : p.heard));
  const findings = probers.flatMap(({ id: by, vitals }) =>
    (vitals?.links?.peers ?? []).flatMap((link) =>
      link.peer === member.id ? { ...link, by } : [],
    ),
  );
  if (heard !== undefined) {
    const own = (heard.vitals?.links?.peers ?? [])
      .filter(({ peer }) => serving.some((p) => p.member.id === peer))
      .map((link) => ({ ...link, by: member.id }));
    // A member that can't dial the node keeps it out (N2). Any other fault of a link shows at both ends.
    const isUndialed = ({ by, symptom }: Finding): boolean =>
      symptom === LinkSymptom.SILENT && !own.some((it) => it.peer === by && it.symptom === symptom);
    return [...own, ...(holdsPlace(member) ? [] : findings.filter(isUndialed))];
  }
  // The coordinator that answers does not hear the node. If a member does, the node is cut off, and not down.
  const isReached = findings.length < probers.length;
  return findings.filter(({ symptom, symptomMs }) =>
    symptom === LinkSymptom.SILENT
      ? isReached && symptomMs > probeMs
      : symptom !== LinkSymptom.UNSPECIFIED,
  );
}

/** Commits that stand still are a problem whatever the cause. @param known problems that may name the cause already */
export function stallProblems(
  { participants, chain }: Situation,
  known: readonly Problem[],
): readonly Problem[] {
  const serving = participants.filter(({ member }) => holdsPlace(member));
  const isExplained = serving.some(({ member }) =>
    known.some(({ id, passing }) => id === member.id && !passing),
  );
  const waiting = serving
    .flatMap(({ heard }) => heard ?? [])
    .findLast(({ vitals }) => (vitals?.stalledMs ?? 0) > stalledMsMax);
  if (waiting === undefined || isExplained || isShort(chain.view)) return [];
  const { id, vitals } = waiting;
  const message = `no write was committed for ${Math.floor((vitals?.stalledMs ?? 0) / 1_000)} s: the entries have come as far as ${id}`;
  const check = step(`check the disk of ${id}, and its link to the next member of the chain`);
  return [persistent('commits-stalled', '', message, [check])];
}
