import { type Mutant, one } from './mutant.js';

export const load: readonly Mutant[] = [
  one(
    'load: the heaviest connection goes first',
    'fair queue',
    'proxy/fair-queue.ts',
    'flow.usedMs < lightest.usedMs',
    'flow.usedMs > lightest.usedMs',
  ),
  one(
    'load: the wait for a turn does not count against the deadline',
    'fair queue',
    'proxy/fair-queue.ts',
    'timeoutMs: Math.ceil(next.deadline - now)',
    'timeoutMs: next.operation.timeoutMs',
  ),
  one(
    'load: a slow answer does not shrink the window',
    'fair queue',
    'proxy/admission-window.ts',
    'this.size - shrinkage',
    'this.size',
  ),
  one(
    'load: lists with the same first change share their bytes',
    'R24',
    'wire/shared-encoding.ts',
    'a.every((item, at) => item === b[at])',
    'a[0] === b[0]',
  ),
  one(
    'load: previous values do not count in the size of a revision',
    'R24',
    'chain/watches/revision-size.ts',
    'Math.max(most, own + previous)',
    'Math.max(most, own)',
  ),
  one(
    'load: a block leaves whole, whatever its previous values take',
    'R24',
    'chain/watches/feed.ts',
    'sharedBytes += bytes;',
    '',
  ),
];
