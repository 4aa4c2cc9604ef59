import { connect, type Schema } from 'keychaindb-client';

/*
 * One instance of a service. It follows its configuration, registers itself, counts visits, and competes to be the instance that
 * closes the books. The client does all retries, renewals and reloads.
 */

export interface Greeting {
  readonly text: string;
}

/** With Zod this is `z.object({ text: z.string() })`. */
const greeting: Schema<Greeting> = {
  '~standard': {
    validate: (value) =>
      typeof Object(value).text === 'string'
        ? { value: value as Greeting }
        : { issues: [{ path: ['text'], message: 'must be a string' }] },
  },
};

export async function startService(endpoints: readonly string[], name: string, url: string) {
  const client = connect({ endpoints, timeoutMs: 30_000 });
  const registry = client.text('instances/');
  const counters = client.json<number>('visits/');
  try {
    const config = await client.json('greetings/', greeting).live();
    const lease = await client.leases.hold(30);
    await registry.put(name, url, { lease: lease.id });
    const instances = await registry.live();
    return {
      config,
      instances,
      /** Aborted when the others may count this instance as gone: let it exit, and be started again. */
      lost: lease.signal,

      async greet(language: string): Promise<string> {
        const text = config.get(language)?.text ?? 'Hello';
        return `${text}, visitor ${await counters.modify('today', (count = 0) => count + 1)}`;
      },

      /** Waits until this instance is the leader. */
      async lead() {
        const leadership = await client.locks.elect('bookkeeper', name, { ttlSeconds: 30 });
        const whileLeader = { compare: [leadership.held] };
        return {
          closeBooks: () =>
            counters.modify(
              ['today', 'total'],
              ([today = 0, total = 0]) => [0, total + today],
              whileLeader,
            ),
        };
      },

      /** Leaves the registry and the election at once. */
      [Symbol.asyncDispose]: () => client[Symbol.asyncDispose](),
    };
  } catch (error) {
    client.close();
    throw error;
  }
}
