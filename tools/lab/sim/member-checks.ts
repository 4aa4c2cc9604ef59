import type { View } from '../../../src/gen/keychaindb/v1/coordinator.js';
import type { RaftGroup } from '../../../src/gen/keychaindb/v1/log.js';
import { serversOf } from '../../../src/model/servers.js';
import { listedIn } from '../../../src/model/view.js';
import { check } from '../base/check.js';
import type { Machine } from './machine.js';

/** S3 to S6, held against the commands that the simulated operator has sent. */
export class MemberChanges {
  /** The ids that have left the view since an operator last asked to add them. */
  readonly #removed = new Set<string>();
  /** By id: how many additions an operator has asked for that no view has followed yet. A request may take effect late. */
  readonly #additions = new Map<string, number>();
  /** The learners for which no MemberPromote was sent. */
  readonly #held = new Set<string>();
  /** The member ids that have left the table. */
  readonly #retired = new Set<string>();

  asksToAdd(id: string): void {
    this.#additions.set(id, (this.#additions.get(id) ?? 0) + 1);
  }

  holdsLearner(id: string): void {
    this.#held.add(id);
  }

  asksToPromote(id: string): void {
    this.#held.delete(id);
  }

  checkView(before: View | undefined, view: View): void {
    if (before === undefined || view.epoch !== before.epoch + 1) return;
    const memberIds = new Set(serversOf(view).flatMap(({ memberId }) => memberId || []));
    const [returned] = memberIds.intersection(this.#retired);
    check(returned === undefined, 'members', 'a retired id is in no later view', { returned });
    for (const { memberId } of serversOf(before))
      if (!memberIds.has(memberId)) this.#retired.add(memberId);
    const ids = new Set(listedIn(view).map(({ id }) => id));
    for (const { id } of listedIn(before)) {
      if (ids.has(id)) continue;
      this.#removed.add(id);
      this.#held.delete(id);
    }
    for (const id of [...this.#removed].filter((each) => ids.has(each))) {
      const asked = this.#additions.get(id) ?? 0;
      check(asked > 0, 'members', 'a removed id is in no later view until it is added', { id });
      this.#additions.set(id, asked - 1);
      this.#removed.delete(id);
    }
    for (const { id } of view.members)
      check(!this.#held.has(id), 'members', 'no learner counts for a commit', { id });
  }

  /** @param group of a coordinator that runs */
  checkVotes(group: RaftGroup, machines: readonly Machine[]): void {
    for (const { id, address } of machines.filter((each) => this.#held.has(each.id))) {
      const votes = group.members.some((each) => each.address === address && !each.learner);
      check(!votes, 'members', 'no learner counts for a quorum', { id });
    }
  }
}
