/* Counts the test cases in the TAP output of a file. */
import type { Parser, Result } from 'tap-parser';

export interface Cases {
  passed: number;
  failed: number;
  /** The reason of each skipped case. */
  readonly skipped: string[];
}

/**
 * A case is a test with assertions of its own. A test that only groups others is none. A skipped
 * assertion is a case too: it stands for a part of its test that did not run. The result grows while the parser reads.
 */
export function countCases(parser: Parser): Cases {
  const cases: Cases = { passed: 0, failed: 0, skipped: [] };
  countTest(parser, cases);
  return cases;
}

function countTest(test: Parser, cases: Cases): void {
  let verdict: 'passed' | 'failed' | undefined;
  test.on('child', (child: Parser) => countTest(child, cases));
  test.on('assert', ({ ok, skip, todo, name, closingTestPoint }: Result) => {
    const reason = skip || todo;
    if (reason) cases.skipped.push(reason === true ? `no reason given: ${name}` : reason);
    else if (!closingTestPoint) verdict = ok && verdict !== 'failed' ? 'passed' : 'failed';
  });
  test.on('complete', () => {
    if (verdict !== undefined) cases[verdict] += 1;
  });
}

export function summaryOf({ passed, failed, skipped }: Cases): string {
  const skips = skipped.length === 0 ? '' : `, ${skipped.length} skipped`;
  return `${passed} passed, ${failed} failed${skips}`;
}
