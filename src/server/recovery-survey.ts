import { noBytes, toHex } from '../base/bytes.js';
import { RecoveryService, Survivor } from '../gen/keychaindb/v1/recovery.js';
import { everyoneIn, isFullMember } from '../model/view.js';
import { TransportError } from '../rpc/network.js';
import { askStatus } from './admission.js';
import type { Host } from './host.js';
import { hasQuorum, type Survey, survivorsIn } from './recovery-plan.js';

/** Milliseconds that a server may take to answer. */
const answerMs = 1_500;

/**
 * Asks the other servers what they have: first the named ones and the full members, then the replicas and all that the answers
 * name. Never rejects.
 * @param named host:port, from the flags and the data directory
 * @param isEnough ends the survey early; by default a quorum does, so that a dead machine delays no restart
 */
export async function takeSurvey(
  own: Survivor,
  named: readonly string[],
  host: Host,
  isEnough: (survey: Survey) => boolean = hasQuorum,
): Promise<Survey> {
  const { clusterId } = own;
  const answers = [own];
  const asked = new Set([own.address]);
  const survey = { clusterId, answers };
  for (const withReplicas of [false, true]) {
    if (isEnough(survey)) break;
    const known = survivorsIn(survey).flatMap((each) => addressesIn(each, withReplicas));
    const addresses = [...new Set([...named, ...known])].filter((each) => !asked.has(each));
    await new Promise<unknown>((resolve) => {
      const asking = addresses.map(async (address) => {
        asked.add(address);
        const answer = await ask(address, clusterId, host).catch(() => undefined);
        if (answer !== undefined) answers.push(answer);
        if (isEnough(survey)) resolve(undefined);
      });
      void Promise.all(asking).then(resolve);
    });
  }
  return { clusterId, answers: [...answers] };
}

/** The named addresses at which a server may run, for all that their kernels say. */
export async function unrefused(
  named: readonly string[],
  { network }: Host,
): Promise<readonly string[]> {
  const answers = await Promise.all(named.map((address) => network.probe(address, answerMs)));
  return named.filter((_, at) => answers[at] !== 'refused');
}

function addressesIn({ view, group }: Survivor, withReplicas: boolean): readonly string[] {
  const nodes =
    view === undefined ? [] : everyoneIn(view).filter((m) => withReplicas || isFullMember(m));
  const voters = group?.members.filter(({ learner }) => !learner) ?? [];
  return [...nodes, view?.witness, ...voters].flatMap((each) => each?.address ?? []);
}

async function ask(
  address: string,
  clusterId: Uint8Array,
  { network, clock }: Host,
): Promise<Survivor> {
  const deadline = clock.monotonic() + answerMs;
  try {
    return await network.call(address, RecoveryService.survey, {}, { timeoutMs: answerMs });
  } catch (error) {
    const leftMs = Math.floor(deadline - clock.monotonic());
    const isDown = error instanceof TransportError && !error.wasSent;
    if (isDown || leftMs <= 0 || clusterId.byteLength === 0) throw error;
    // A separate coordinator has no such method. Its vote still counts.
    const { coordinators, leader } = await askStatus(network, toHex(clusterId))(address, leftMs);
    const members = coordinators.map(({ id, memberId = id, address, learner }) => ({
      id: memberId,
      address,
      learner,
      seen: true,
    }));
    return {
      ...Survivor.decode(noBytes),
      address,
      clusterId,
      coordinator: coordinators.find(({ answered }) => answered)?.id ?? '',
      group: { members, removed: [] },
      hasLeader: leader !== '',
    };
  }
}
