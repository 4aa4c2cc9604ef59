import { recordLevelKnown } from '../../../src/base/record-level.js';
import { decide } from '../../../src/coordinator/registry/registry.js';
import { evolve, type RegistryState } from '../../../src/coordinator/registry/registry-state.js';
import {
  type ChangeView,
  type JoinReport,
  type Member,
  MemberState,
  type View,
} from '../../../src/gen/keychaindb/v1/coordinator.js';
import { type Name, servingOf } from '../../../src/model/view.js';
import { check } from '../base/check.js';
import { memberOf, registryOf, viewOf } from '../samples/views.js';

type Command = NonNullable<Parameters<typeof decide>[1]['command']>;

export interface FirstView {
  /** Head first. */
  readonly members: readonly string[];
  /** Nodes that wait to join. */
  readonly waiting: readonly string[];
  readonly spares?: readonly string[];
  /** The nodes are servers, so a write needs a majority of them (C1). */
  readonly ofServers?: boolean;
}

/** The coordinators, as one registry that decides at once. The adversary chooses the change. */
export class Membership {
  #registry: RegistryState;
  /** A change that follows from a report of the tail and is not decided yet. */
  pending: ChangeView | undefined;

  private constructor(registry: RegistryState, pending?: ChangeView) {
    this.#registry = registry;
    this.pending = pending;
  }

  static of({ members, waiting, spares = [], ofServers }: FirstView): Membership {
    const spare = (id: string): Member => memberOf(id, MemberState.WAITING, { spare: true });
    const view = viewOf(1, members, [...waiting, ...spares.map(spare)]);
    const membership = new Membership(registryOf({ ...view, records: recordLevelKnown }));
    if (ofServers === true) membership.#command({ $case: 'noteServers', value: {} });
    return membership;
  }

  copy(): Membership {
    return new Membership(this.#registry, this.pending);
  }

  get view(): View {
    return this.#registry.view;
  }

  /** The other serving members, as the rules on survivors need them (R10). */
  servingBut(id: string): readonly Member[] {
    return servingOf(this.view).filter((m) => m.id !== id);
  }

  /** A process has started on the store of a node. `keepsPlace`: its former incarnation may stay a member. */
  register(process: Name, address: string, storeId: Uint8Array, keepsPlace: boolean): void {
    const { id, incarnation } = process;
    const value = { id, incarnation, storeId, address, keepsPlace, process: incarnation };
    this.#command({ $case: 'register', value });
  }

  evict(id: string): void {
    const member = this.view.members.find((m) => m.id === id);
    if (member !== undefined) this.#change('evict', member);
  }

  reinstate(process: Name): void {
    this.#change('reinstate', process);
  }

  recover(id: string): void {
    const { epoch: expectedEpoch, lineage } = this.view;
    const lostIds = servingOf(this.view).map((m) => m.id);
    this.#command({ $case: 'recoverChain', value: { id, lostIds, expectedEpoch } });
    check(this.view.lineage > lineage, 'R16', 'a waiting node can recover the chain', { id });
  }

  startSync(process: Name): void {
    this.#change('startSync', process);
  }

  setMinCopies(count: number): void {
    this.#command({ $case: 'setMinCopies', value: { count, expectedEpoch: 0 } });
  }

  reorder(ids: readonly string[]): void {
    this.#command({ $case: 'reorderChain', value: { ids, expectedEpoch: this.view.epoch } });
  }

  /** The tail's heartbeat has arrived. The change that follows from its report is decided later, against the view of then. */
  hear({ id, incarnation, epoch, next }: JoinReport): void {
    const $case = next === MemberState.JOINING ? 'startJoin' : 'promote';
    this.pending = { expectedEpoch: epoch, change: { $case, value: { id, incarnation } } };
  }

  decidePending(): void {
    const { pending } = this;
    this.pending = undefined;
    if (pending !== undefined) this.#command({ $case: 'changeView', value: pending });
  }

  #change($case: 'evict' | 'reinstate' | 'startSync', { id, incarnation }: Name): void {
    const change = { $case, value: { id, incarnation } };
    this.#command({ $case: 'changeView', value: { expectedEpoch: this.view.epoch, change } });
  }

  #command(command: Command): void {
    for (const event of decide(this.#registry, { command }).events) {
      this.#registry = evolve(this.#registry, event);
    }
  }
}
