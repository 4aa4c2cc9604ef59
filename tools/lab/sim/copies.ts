import type { View } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { everyoneIn, isFullMember, nameKey, servingOf } from '../../../src/model/view.js';
import { check } from '../base/check.js';
import type { Coverage } from './coverage.js';
import type { Machine } from './machine.js';

/* The checks of the minimum of copies (C1, C5). The ghost holds each commit against `expected-copies.ts`. */

/** All that the minimum may depend on, as text. */
export function operatorSettings(view: View): string {
  const nodes = new Set(everyoneIn(view).map((m) => `${m.id}:${isFullMember(m)}`));
  const { length, membersAtLength, minCopiesOverride, witness, zones } = view;
  const settings = [length, membersAtLength, minCopiesOverride, witness?.id, JSON.stringify(zones)];
  return [...[...nodes].sort(), ...settings].join();
}

/** For two views that follow each other. */
export function checkMinimumChange(before: View, after: View, coverage: Coverage): void {
  if (after.lineage !== before.lineage) return;
  const [was, is] = [before.minCopies ?? 1, after.minCopies ?? 1];
  const serving = servingOf(after);
  const facts = { epoch: after.epoch, was, is };
  const isCommanded = operatorSettings(before) !== operatorSettings(after);
  check(is >= was || isCommanded, 'copies', 'only an operator lowers the minimum', facts);
  const isRestored = after.restoredFrom !== undefined && before.ofServers !== after.ofServers;
  if (before.members.length === 0 || isRestored || serving.length >= is) return;
  check(is <= was, 'copies', 'the minimum rises only when so many serve', facts);
  const former = servingOf(before);
  if (former.length >= was) coverage.count('short view');
  const [first] = serving;
  if (serving.length === 1 && !former.some(({ id }) => id === first?.id)) {
    coverage.count('eligible member reinstated');
    return;
  }
  const isDrained = after.others.some((m) => m.drained && former.map(nameKey).includes(nameKey(m)));
  check(!isDrained, 'copies', 'no drain leaves a view short', facts);
}

/** For a healed cluster: separate nodes need one copy, unless an operator has asked for more. */
export function checkSeparateNodes(view: View | undefined, machines: readonly Machine[]): void {
  if (view === undefined || view.minCopiesOverride !== undefined) return;
  const { minCopies = 1 } = view;
  if (machines.some(({ isServer }) => !isServer))
    check(minCopies === 1, 'copies', 'separate nodes serve while one is left', { minCopies });
}
