import { type Mutant, one } from './mutant.js';

export const questions: readonly Mutant[] = [
  one(
    'the question for a right is always answered with yes',
    'R28',
    'model/operations/get.ts',
    "[{ to: 'read', keys: keyRangeOf(readable) }]",
    '[]',
  ),
  one(
    'a watch with a new token skips the check of its age',
    'R29',
    'rpc/retry/watches.ts',
    'watch.isAccepted = false;',
    '',
  ),
];
