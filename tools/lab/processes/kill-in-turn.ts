import { type Lab, servingIds } from './cluster.js';

const places = ['head', 'middle', 'tail'] as const;
const backMs = 60_000;

export interface InTurn {
  readonly say: (text: string) => void;
  /** Lets clients work: after each death, and after each return. */
  readonly work: () => Promise<void>;
}

/**
 * Kills the head, the middle and the tail of a chain of three, and then one proxy. Each process comes back before the next one goes. In a
 * cluster of servers a proxy dies with each node.
 */
export async function killInTurn(lab: Lab, { say, work }: InTurn): Promise<void> {
  const ids = lab.of('node').map(({ id }) => id);
  for (const [place, name] of places.entries()) {
    const id = servingIds(await lab.serving(ids, backMs))[place] ?? '';
    say(`kill the ${name}, ${id}`);
    await lab.kill(id);
    await lab.serving(ids.filter((other) => other !== id));
    await work();
    lab.start(id);
    await lab.serving(ids, backMs);
    await work();
  }
  const proxy = lab.processes.find(({ role }) => role === 'proxy');
  if (proxy === undefined) return;
  say(`kill ${proxy.id}`);
  await lab.kill(proxy.id);
  await work();
  lab.start(proxy.id);
  await lab.client({ endpoints: [proxy.grpc], timeoutMs: backMs }).status();
  await work();
}
