import { RecoveryService } from '../../gen/keychaindb/v1/recovery.js';
import type { Listener } from '../../net/http/endpoint.js';
import type { LifeInput } from '../life.js';
import { listenForProbes, WaitReason } from '../waiting.js';
import { meet, meetMs } from './empty-server.js';
import { type RestoreAnswer, restoringStep } from './founding.js';
import type { Starting } from './inspect.js';

/** R39: the shell of `restoringStep`. The server does not answer its peers meanwhile, so that those behind it in the list wait. */
export class RestoredServer {
  readonly #own: Starting;
  readonly #restoredFrom: string;
  readonly #reason: WaitReason;
  #probes: Listener | undefined;

  constructor(own: Starting, restoredFrom: string) {
    this.#own = own;
    this.#restoredFrom = restoredFrom;
    this.#reason = new WaitReason(own.id, own.host);
  }

  /** Admitted: its own restored data begins a cluster. */
  async attempt(): Promise<LifeInput> {
    const { id, servers: list, probes, host } = this.#own;
    const others = [...list].filter(([named]) => named !== id);
    const asked = others.map(async ([named, at]) => [named, await ask(at, this.#own)] as const);
    const answers = new Map(await Promise.all(asked));
    const step = restoringStep({ id, list, restoredFrom: this.#restoredFrom, answers });
    if (step.type === 'wait') {
      this.#probes ??= probes && (await listenForProbes(probes, this.#reason, host));
      this.#reason.set(step.why);
      return { type: 'Blocked' };
    }
    await this.#probes?.close();
    if (step.type === 'begin') return { type: 'Admitted' };
    // The restore has reserved the name of each founder as its member id, perhaps with a vote (S7).
    const successor = {
      view: step.view,
      addresses: [step.address],
      group: undefined,
      memberId: id,
    };
    return { type: 'SameBackupFound', successor };
  }
}

async function ask(address: string, { host }: Starting): Promise<RestoreAnswer> {
  const answer = await meet(address, host);
  if (typeof answer === 'string' || answer.clusterId === '') return answer;
  const survivor = await host.network
    .call(address, RecoveryService.survey, {}, { timeoutMs: meetMs })
    .catch(() => undefined);
  return { ...answer, view: survivor?.view };
}
