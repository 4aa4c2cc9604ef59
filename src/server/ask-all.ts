import { KeychainError } from '../base/errors.js';

/** Asks all addresses at once. Answers and errors keep the order of the addresses. Never rejects. */
export async function askAll<Answer>(
  addresses: readonly string[],
  ask: (address: string) => Promise<Answer>,
): Promise<{ readonly answers: readonly Answer[]; readonly errors: readonly KeychainError[] }> {
  const asked = await Promise.allSettled(addresses.map((address) => ask(address)));
  return {
    answers: asked.flatMap((each) => ('value' in each ? [each.value] : [])),
    errors: asked.flatMap((each) => ('reason' in each ? KeychainError.from(each.reason) : [])),
  };
}
