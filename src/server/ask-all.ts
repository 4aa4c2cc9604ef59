/** Asks all addresses at once, and returns the answers in their order. Never rejects. */
export async function askAll<Answer>(
  addresses: readonly string[],
  ask: (address: string) => Promise<Answer>,
): Promise<readonly Answer[]> {
  const asked = await Promise.allSettled(addresses.map((address) => ask(address)));
  return asked.flatMap((each) => ('value' in each ? [each.value] : []));
}
