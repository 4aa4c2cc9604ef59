/** A store with a lower limit on operations or bytes refuses a transaction with these, and applies nothing. */
const tooLarge = ['BAD_REQUEST', 'REQUEST_TOO_LARGE', 'KEY_TOO_LARGE', 'VALUE_TOO_LARGE'];
/** COMPACTED: the transaction has run before a failover, and the new head cannot rebuild its results. */
const resultLost = ['OUTCOME_UNKNOWN', 'COMPACTED'];
const attemptsMax = 3;

/** May a transaction have been applied in spite of this error? */
export function isResultLost(error: unknown): boolean {
  return resultLost.includes(Object(error).reason);
}

/**
 * Writes a batch, and resolves with the outcome of each step. A batch that is too large is written in halves, and one whose outcome is
 * unknown is sent again. So a step may fail its comparison because an earlier attempt has applied it: the caller must check what the
 * key holds before it reports a conflict. The console runs this too, so it uses nothing of Node.
 * @param transact runs steps in one transaction, in which a comparison guards each write. Its errors have the API's `reason`.
 */
export async function writeGuarded<Step, Outcome>(
  batch: readonly Step[],
  transact: (steps: readonly Step[]) => Promise<readonly Outcome[]>,
): Promise<readonly Outcome[]> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await transact(batch);
    } catch (error) {
      if (batch.length > 1 && tooLarge.includes(Object(error).reason)) break;
      if (attempt === attemptsMax || !isResultLost(error)) throw error;
    }
  }
  const half = batch.length >> 1;
  const first = await writeGuarded(batch.slice(0, half), transact);
  return [...first, ...(await writeGuarded(batch.slice(half), transact))];
}
