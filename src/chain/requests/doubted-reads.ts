import { toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import {
  type KeyRange,
  keysWithPrefix,
  namesOf,
  rangeOfName,
} from '../../model/operations/key-range.js';
import type { StateView } from '../../model/operations/state-read.js';
import { partOfKeys, reportingKeys, whyInDoubt } from '../protocol/divergence/doubts.js';
import type { StatePart } from '../protocol/divergence/findings.js';
import type { NodeState } from '../protocol/state.js';

/* Reads of parts that are in doubt (R18). The core names only a revision, so the shell knows which keys a read depends on. */

export function doubtAbout(
  state: NodeState,
  part: StatePart,
  isLocal = false,
): KeychainError | undefined {
  const refusal = whyInDoubt(state, part, isLocal);
  return refusal && new KeychainError(refusal.reason, refusal.message);
}

export function doubtAboutKey(
  state: NodeState,
  key: Uint8Array,
  isLocal = false,
): KeychainError | undefined {
  return doubtAbout(state, partOfKeys(rangeOfName(toMapKey(key))), isLocal);
}

/** The same view, whose methods throw if they need a part that is in doubt. */
export function refusingDoubts(state: NodeState, view: StateView, isLocal = false): StateView {
  const check = (part: StatePart): void => {
    const doubt = doubtAbout(state, part, isLocal);
    if (doubt !== undefined) throw doubt;
  };
  const checked = (range: KeyRange): KeyRange => {
    check(partOfKeys(namesOf(range)));
    return range;
  };
  return {
    ...view,
    count: (range) => view.count(checked(range)),
    measure: (range) => view.measure(checked(range)),
    folders: async (prefix, visit) => view.folders(checked(keysWithPrefix(prefix)).from, visit),
    page: async (range, options) => view.page(checked(range), options),
    encodedPage: async (range, options, total) => view.encodedPage(checked(range), options, total),
    versions: async (key, range, options) => {
      check(partOfKeys(rangeOfName(toMapKey(key))));
      return view.versions(key, range, options);
    },
    decide: (run) => view.decide((keys) => run(reportingKeys(keys, check))),
  };
}
