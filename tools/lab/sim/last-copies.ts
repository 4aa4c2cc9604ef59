import { toHex } from '../../../src/base/bytes.js';
import { holds } from '../../../src/chain/ledger/epoch-ranges.js';
import type { NodeState } from '../../../src/chain/protocol/state.js';
import type { View } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { servingOf } from '../../../src/model/view.js';
import { check } from '../base/check.js';

/** R38: nothing but an operator's command deletes the last copy of an acknowledged write. It judges by logs, not by a copy's record. */
export class LastCopies {
  /** All incarnations of each store, by its id in hex. */
  readonly #states = new Map<string, NodeState[]>();

  watch(state: NodeState): void {
    const storeId = toHex(state.self.storeId);
    this.#states.set(storeId, [...this.#of(storeId), state]);
  }

  /** A server deletes the data of this store. @param view the newest one of the server's cluster */
  checkDeletion(storeId: string, view: View | undefined): void {
    const serving = servingOf(view ?? { members: [] }).map((member) => toHex(member.storeId));
    const others = serving.flatMap((id) => (id === storeId ? [] : this.#of(id)));
    for (const {
      self,
      ledger: { watermark },
    } of this.#of(storeId)) {
      const isKept =
        watermark.index === 0 || others.some(({ ledger }) => holds(ledger.epochRanges, watermark));
      check(isKept, 'last copy', 'the chain has all commits of a store that is deleted', {
        id: self.id,
        watermark,
        epoch: view?.epoch,
      });
    }
  }

  #of(storeId: string): readonly NodeState[] {
    return this.#states.get(storeId) ?? [];
  }
}
