/* Random changes of a chain of separate nodes. Often the next change comes before the chain has taken in the last one. */
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { type KeychainClient, KeychainError, type View } from '../../../../src/client/client.js';
import type { SeededRandom } from '../../base/seeded-random.js';
import { type Lab, servingIds } from '../../processes/cluster.js';
import { memberAt, places } from '../../processes/kill-in-turn.js';
import { usage } from '../../processes/usage.js';
import type { Run } from '../run/run.js';

const kinds = ['add', 'remove', 'drain', 'reorder', 'kill', 'return', 'replace'] as const;
type Kind = (typeof kinds)[number];
/** The most nodes in the chain, and the fewest that may serve after one is taken out. */
const chainMax = 6;
const servingMin = 2;
/** Milliseconds within which the chain must reach the state that a change wants. */
const settleMs = 60_000;

export async function changeMembership(run: Run): Promise<void> {
  const { lab } = run;
  const changes = run.settings.rounds ?? 300;
  const operator = new Operator(run);
  for (let done = 1; done <= changes; done += 1) {
    await operator.change();
    if (done % Math.ceil(changes / 10) === 0) run.say(`${done} changes; ${await footprint(lab)}`);
  }
  for (const id of operator.down) lab.start(id);
  run.say(
    [...operator.counts]
      .sort()
      .map((count) => count.join(' '))
      .join(', '),
  );
  // The first changes may leave out a kind by chance.
  const least = Math.min(15, Math.floor((changes - 20) / 18));
  for (const kind of kinds)
    run.report.expect(operator.countOf(kind) >= least, `${kind} was too rare`);
}

class Operator {
  /** By kind, and by kind and place. */
  readonly counts = new Map<string, number>();
  readonly down = new Set<string>();
  readonly #lab: Lab;
  readonly #random: SeededRandom;
  readonly #client: KeychainClient;
  #added = 0;

  constructor({ lab, random }: Run) {
    this.#lab = lab;
    this.#random = random.fork();
    this.#client = lab.client({ timeoutMs: 20_000 });
  }

  countOf(name: string): number {
    return this.counts.get(name) ?? 0;
  }

  async change(): Promise<void> {
    const random = this.#random;
    const serving = servingIds(await this.#client.members());
    // A node that was killed a moment ago still serves in the view, but it can't be drained, or killed again.
    const alive = serving.filter((id) => this.#lab.ids.includes(id) && !this.down.has(id));
    const ofMember: readonly Kind[] = ['remove', 'drain', 'kill', 'replace'];
    const possible = alive.length > servingMin ? [...ofMember] : [];
    if (serving.length + this.down.size < chainMax) possible.push('add');
    if (serving.length >= 2) possible.push('reorder');
    if (this.down.size > 0) possible.push('return');
    // Rare kinds come first; chance decides between nearly equal counts.
    const rarest = Math.min(...possible.map((kind) => this.countOf(kind)));
    const kind = random.pick(possible.filter((each) => this.countOf(each) <= rarest + 2));
    const place = random.pick(places);
    for (const name of ofMember.includes(kind) ? [kind, `${kind} ${place}`] : [kind]) {
      this.counts.set(name, this.countOf(name) + 1);
    }
    if (kind === 'reorder') return this.#reorder(serving);
    const isInner = place === 'middle' && alive.length > 2;
    const victim = isInner ? random.pick(alive.slice(1, -1)) : memberAt(place, alive);
    const changed = await this.#apply(kind, victim);
    if (random.chance(0.7))
      await this.#until(changed, kind === 'kill' || kind === 'remove' ? 'is out' : 'serves');
  }

  /** Returns the node that will enter or leave the chain. */
  async #apply(kind: Exclude<Kind, 'reorder'>, victim: string): Promise<string> {
    const [lab, client] = [this.#lab, this.#client];
    switch (kind) {
      case 'add':
        return this.#add();
      case 'remove':
        await client.removeMember(victim);
        await lab.wipe(victim);
        lab.forget(victim);
        return victim;
      case 'replace':
        await lab.wipe(victim);
        lab.forget(victim);
        await client.removeMember(victim);
        return this.#add();
      case 'drain':
        await client.drainMember(victim);
        await this.#until(victim, 'is out');
        await client.addMember(victim, lab.peer(victim));
        return victim;
      case 'kill':
        this.down.add(victim);
        await lab.kill(victim);
        return victim;
      case 'return': {
        const id = this.#random.pick([...this.down]);
        this.down.delete(id);
        lab.start(id);
        return id;
      }
    }
  }

  async #add(): Promise<string> {
    const lab = this.#lab;
    this.#added += 1;
    const id = `n${this.#added}`;
    const group = ['--coordinators', lab.addresses('coordinator').join()];
    const { grpc } = await lab.addRole('node', id, { group });
    lab.start(id);
    await this.#client.addMember(id, grpc);
    return id;
  }

  async #reorder(serving: readonly string[]): Promise<void> {
    const ids = [...serving];
    for (let i = ids.length - 1; i > 0; i -= 1) {
      const j = this.#random.int(i + 1);
      [ids[i], ids[j]] = [ids[j] ?? '', ids[i] ?? ''];
    }
    // The serving nodes may have changed since the view was read: then the request is refused, and nothing is done.
    await this.#client.reorderChain(ids).catch((error: unknown) => {
      if (!(error instanceof KeychainError && error.reason === 'BAD_REQUEST')) throw error;
    });
  }

  #until(id: string, state: 'serves' | 'is out'): Promise<View> {
    const isSo = (view: View): boolean => servingIds(view).includes(id) === (state === 'serves');
    return this.#lab.until(`${id} ${state}`, isSo, settleMs);
  }
}

async function bytesUnder(path: string): Promise<number> {
  let bytes = 0;
  for (const entry of await readdir(path, { withFileTypes: true }).catch(() => [])) {
    const file = join(path, entry.name);
    if (entry.isDirectory()) bytes += await bytesUnder(file);
    else bytes += (await stat(file).catch(() => undefined))?.size ?? 0;
  }
  return bytes;
}

async function footprint(lab: Lab): Promise<string> {
  const memory = lab.processes.map(({ id, pid }) => (lab.isRunning(id) ? usage(pid).memoryMb : 0));
  const disks = await Promise.all(lab.of('node').map(({ dataDir }) => bytesUnder(dataDir)));
  return `at most ${Math.round(Math.max(...memory))} MB of memory a process, ${Math.round(Math.max(...disks) / 1e6)} MB of disk a node`;
}
