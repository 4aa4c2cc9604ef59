import type { View } from '../gen/keychaindb/v1/coordinator.js';

/*
 * The coordinators' log holds commands, and every start decides them again. So a command must give the view that it gave when it was
 * written. This table says how the registry decides at each record level.
 */

export interface RegistryRules {
  /** `chain recover` may choose the older copy of a serving member's store, and notes its epoch (R27). */
  readonly knowsOlderCopies: boolean;
  /** A member may register at the address that the view has for another one. */
  readonly mayShareAddress: boolean;
  /** Only `chain min-copies` lowers the minimum of copies, and a restore lists its founders. `min-copies.ts` has the former rule. */
  readonly keepsMajority: boolean;
  /** A member that is added to a running chain may begin as a learner. */
  readonly hasLearners: boolean;
  /** The view lists the removed ids. `removed-members.ts` has the former rule. */
  readonly listsRemoved: boolean;
  /** A member that is added to a running chain is marked `isNew`. */
  readonly marksNewMembers: boolean;
  /** A short view says whether it stems from a reinstated store. */
  readonly marksReinstatement: boolean;
  /** `chain length` makes members surplus, and `chain reorder` ends the sorting by zone. */
  readonly placesMembers: boolean;
}

export function rulesOf({ records }: Pick<View, 'records'>): RegistryRules {
  return {
    knowsOlderCopies: records >= 1,
    mayShareAddress: records >= 2,
    keepsMajority: records >= 5,
    hasLearners: records >= 5,
    listsRemoved: records >= 5,
    marksNewMembers: records >= 4,
    marksReinstatement: records >= 4,
    placesMembers: records >= 4,
  };
}
