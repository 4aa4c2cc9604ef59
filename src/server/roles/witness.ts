import { map, merge, NEVER, type Observable, of } from 'rxjs';
import type { HealthCheck } from '../../net/http/health.js';
import { isVoter } from '../../raft/group.js';
import type { Intent } from '../bootstrap/intent.js';
import { isListedWitness } from '../bootstrap/joining.js';
import type { CoordinatorRole } from './coordinator.js';

/** V1: what stands in the place of the node in a witness. */
export class WitnessRole {
  readonly id: string;
  /** Emits at once, and whenever a check may have changed. Never completes. */
  readonly checks$: Observable<readonly HealthCheck[]>;
  /** It joins until it has a vote, so it never looks for a free one later. */
  readonly isFullMember = false;
  readonly view = undefined;
  readonly announced: readonly string[] = [];
  readonly #own: Intent;
  readonly #coordinator: CoordinatorRole | undefined;

  /** @param coordinator undefined: it has no vote yet */
  constructor(own: Intent, coordinator: CoordinatorRole | undefined) {
    this.id = own.id;
    this.#own = own;
    this.#coordinator = coordinator;
    const changes$: Observable<unknown> = coordinator?.raft.status$ ?? of(0);
    this.checks$ = merge(changes$, NEVER).pipe(map(this.checks));
  }

  /** Without a leader, its group and its view may be outdated. */
  readonly checks = (): readonly HealthCheck[] => {
    const { id } = this;
    const raft = this.#coordinator?.raft;
    const hasVote =
      raft !== undefined && !raft.state.removed && isVoter(raft.status.group, raft.id);
    return [
      { name: 'witness', failed: this.#isListed ? '' : `the view does not list the witness ${id}` },
      { name: 'non_learner', failed: hasVote ? '' : `the witness ${id} has no vote` },
      { name: 'leader', failed: raft?.status.leader ? '' : `${id} knows of no leader` },
    ];
  };

  get #isListed(): boolean {
    return isListedWitness(this.#own, this.#coordinator?.coordinator.view);
  }
}

/** The answer to a client. */
export function witnessNotice({ id, servers }: Intent): string {
  const others = [...servers.keys()].filter((each) => each !== id).join(', ');
  return `${id} is a witness, which has no data: connect to a server (${others})`;
}
