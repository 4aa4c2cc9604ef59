import { type Lab, servingIds } from './cluster.js';

export const places = ['head', 'middle', 'tail'] as const;

export function memberAt<T>(place: string, chain: readonly T[]): T {
  const member = chain.at({ head: 0, tail: -1 }[place] ?? Math.floor(chain.length / 2));
  if (member === undefined) throw new Error(`an empty chain has no ${place}`);
  return member;
}

export interface InTurn {
  readonly say: (text: string) => void;
  /** Lets clients work: after each death, and after each return. */
  readonly work: () => Promise<void>;
  /** Milliseconds that a process gets to come back. */
  readonly healMs?: number;
}

/**
 * Kills the head, the middle and the tail, and then one proxy. Each process comes back before the next one goes. In a
 * cluster of servers a proxy dies with each node.
 */
export async function killInTurn(lab: Lab, { say, work, healMs = 60_000 }: InTurn): Promise<void> {
  const ids = lab.of('node').map(({ id }) => id);
  for (const name of places) {
    const id = memberAt(name, servingIds(await lab.serving(ids, healMs)));
    say(`kill the ${name}, ${id}`);
    await lab.kill(id);
    await lab.serving(ids.filter((other) => other !== id));
    await work();
    lab.start(id);
    await lab.serving(ids, healMs);
    await work();
  }
  const proxy = lab.processes.find(({ role }) => role === 'proxy');
  if (proxy === undefined) return;
  say(`kill ${proxy.id}`);
  await lab.kill(proxy.id);
  await work();
  lab.start(proxy.id);
  await lab.client({ endpoints: [proxy.grpc], timeoutMs: healMs }).status();
  await work();
}
