import { map, merge, NEVER, type Observable } from 'rxjs';
import type { HelloRequest } from '../../gen/keychaindb/v1/coordinator.js';
import type { HealthCheck } from '../../net/http/health.js';
import { isVoter } from '../../raft/group.js';
import { isListedAs } from '../bootstrap/hello.js';
import type { Intent } from '../bootstrap/intent.js';
import type { CoordinatorRole } from './coordinator.js';

/** V1: the health of a witness. */
export class WitnessRole {
  /** Emits at once, and whenever a check may have changed. Never completes. */
  readonly checks$: Observable<readonly HealthCheck[]>;
  readonly #hello: HelloRequest;
  readonly #role: CoordinatorRole;

  constructor(hello: HelloRequest, role: CoordinatorRole) {
    this.#hello = hello;
    this.#role = role;
    this.checks$ = merge(role.raft.status$, NEVER).pipe(map(this.checks));
  }

  /** Without a leader, its group and its view may be outdated. */
  readonly checks = (): readonly HealthCheck[] => {
    const { name } = this.#hello;
    const { raft, coordinator } = this.#role;
    const hasVote = !raft.state.removed && isVoter(raft.status.group, raft.id);
    const isListed = isListedAs(coordinator.view, this.#hello);
    return [
      { name: 'witness', failed: isListed ? '' : `the view does not list the witness ${name}` },
      { name: 'non_learner', failed: hasVote ? '' : `the witness ${name} has no vote` },
      { name: 'leader', failed: raft.status.leader ? '' : `${name} knows of no leader` },
    ];
  };
}

/** The answer to a client. */
export function witnessNotice({ id, servers }: Intent): string {
  const others = [...servers.keys()].filter((each) => each !== id).join(', ');
  return `${id} is a witness, which has no data: connect to a server (${others})`;
}
