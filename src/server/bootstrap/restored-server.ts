import { pause } from '../../base/clock.js';
import { RecoveryService, type Succession } from '../../gen/keychaindb/v1/recovery.js';
import { listenForProbes, WaitReason } from '../waiting.js';
import { meet, meetMs } from './empty-server.js';
import { type RestoreAnswer, restoringStep } from './founding.js';
import type { Starting } from './inspect.js';

/** Milliseconds between two surveys. */
const pauseMs = 250;

/**
 * R39: the shell of `restoringStep`. Resolves with the cluster that this server must join; undefined: its own restored data begins one.
 * Meanwhile it does not answer its peers, so that the servers behind it in the list wait.
 */
export async function clusterOfSameBackup(
  own: Starting,
  restoredFrom: string,
): Promise<Succession | undefined> {
  const { id, servers: list, host } = own;
  const others = [...list].filter(([named]) => named !== id);
  const survey = async (): Promise<ReturnType<typeof restoringStep>> => {
    const asked = others.map(async ([named, at]) => [named, await ask(named, at, own)] as const);
    return restoringStep({ id, list, restoredFrom, answers: new Map(await Promise.all(asked)) });
  };
  let step = await survey();
  if (step.type === 'wait') {
    const reason = new WaitReason(id, host);
    const probes = own.probes && (await listenForProbes(own.probes, reason, host));
    for (; step.type === 'wait'; step = await survey()) {
      reason.set(step.why);
      await pause(host.clock, pauseMs);
    }
    await probes?.close();
  }
  return step.type === 'join'
    ? { view: step.view, addresses: [step.address], group: undefined }
    : undefined;
}

async function ask(id: string, address: string, { host }: Starting): Promise<RestoreAnswer> {
  const answer = await meet(id, address, host);
  if (typeof answer === 'string' || answer.clusterId === '') return answer;
  const survivor = await host.network
    .call(address, RecoveryService.survey, {}, { timeoutMs: meetMs })
    .catch(() => undefined);
  return { ...answer, view: survivor?.view };
}
