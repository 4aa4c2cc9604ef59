import { cpSync, existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { everything } from '../../../src/log/engine/engine.js';
import { prepareLevelStore } from '../../../src/log/engine/level-files.js';
import { checkTables } from '../../../src/log/engine/store-files.js';
import { addReplicas, type ClusterOptions, startCluster } from '../../bench/cluster.js';
import { tempDir } from '../../bench/programs.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { until } from '../base/until.js';
import type { Lab, LabProcess } from '../processes/cluster.js';
import { call } from '../processes/members.js';
import { type DamageKind, damageFile } from './files.js';
import { Model } from './model.js';

/** From the best to the worst. */
export const outcomes = ['whole', 'reads refused', 'stays down', 'wrong answer'] as const;
export type Outcome = (typeof outcomes)[number];

export interface Setup extends Pick<ClusterOptions, 'product' | 'checkout'> {
  readonly members: number;
  readonly replicas: number;
  readonly isLevelDb: boolean;
  /** Milliseconds after which a cluster that is not whole again counts as one that needs an operator. */
  readonly healMs: number;
}

export interface Trial {
  readonly outcome: Outcome;
  /** The damage, and what was seen after it. */
  readonly story: string;
}

/** A supervisor starts a server so often after the damage, if it has a peer. */
const startsMax = 3;
/** Each poll asks every server for its status, and takes CPU from the one that starts. */
const pollMs = 150;

/** One cluster and its model, which go through trials for as long as the cluster recovers. */
export class Subject {
  readonly #setup: Setup;
  readonly #cluster: Lab;
  readonly #model = new Model();

  private constructor(setup: Setup, cluster: Lab) {
    this.#setup = setup;
    this.#cluster = cluster;
  }

  static async start(setup: Setup, random: SeededRandom): Promise<Subject> {
    const dir = await tempDir();
    const ids = Array.from(
      { length: setup.isLevelDb ? setup.members : 0 },
      (_, at) => `s${at + 1}`,
    );
    // Only the nodes: a server takes a coordinator's directory for a sign that it has run before.
    for (const id of ids) await prepareLevelStore(join(dir, id, 'node', 'store'));
    const cluster = await startCluster({ ...setup, count: setup.members, dir });
    // etcd has no read replicas.
    if (cluster.product === 'keychaindb') await addReplicas(cluster, setup.replicas);
    const subject = new Subject(setup, cluster);
    await subject.#model.change(cluster.named('s1'), random, 60);
    return subject;
  }

  /** Rejects if the cluster fails before the damage. A sole server gets its undamaged files back afterwards. */
  async try(kind: DamageKind, random: SeededRandom): Promise<Trial> {
    const { processes: servers } = this.#cluster;
    const server = random.pick(servers);
    // A start turns the write-ahead log into a table.
    if (!this.#cluster.isRunning(server.id) || random.chance(0.3)) {
      if (this.#cluster.isRunning(server.id)) await this.#cluster.kill(server.id, 'SIGTERM');
      await this.#cluster.launch(server.id);
    }
    if (!(await this.#becomes(() => this.#isWhole()))) throw new Error('the cluster is not whole');
    await this.#model.change(random.pick(servers), random, 5 + random.int(30));
    const signal = random.pick(['SIGTERM', 'SIGTERM', 'SIGKILL'] as const);
    await this.#cluster.kill(server.id, signal);
    const spare = `${server.dataDir}.whole`;
    if (servers.length === 1) cpSync(server.dataDir, spare, { recursive: true });
    const damage = `${server.id} after ${signal}: ${damageFile(server.dataDir, kind, random)}`;
    const { outcome, story } = await this.#observe(server);
    if (servers.length === 1) {
      await this.#cluster.wipe(server.id);
      cpSync(spare, server.dataDir, { recursive: true });
      rmSync(spare, { recursive: true });
    }
    return { outcome, story: story === '' ? damage : `${damage}: ${story}` };
  }

  async #observe(damaged: LabProcess): Promise<Trial> {
    const { processes: servers } = this.#cluster;
    const isAlone = servers.length === 1;
    let [starts, isUp] = [0, false];
    const isOver = async (): Promise<boolean> => {
      if (this.#cluster.isRunning(damaged.id)) return isUp && (isAlone || (await this.#isWhole()));
      if (starts === (isAlone ? 1 : startsMax)) return true;
      [starts, isUp] = [starts + 1, false];
      const served = (): void => {
        isUp = true;
      };
      this.#cluster.launch(damaged.id).then(served, () => undefined);
      return false;
    };
    const isHealed = (await this.#becomes(isOver)) && this.#cluster.isRunning(damaged.id);
    const asked = servers.filter(
      (each) => each !== damaged || (isUp && this.#cluster.isRunning(each.id)),
    );
    const found = await Promise.all(asked.map((each) => this.#model.compare(each)));
    const [wrong] = found.flatMap((each) => each.wrong);
    const [refused] = found.flatMap((each) => each.refused);
    if (wrong !== undefined) return { outcome: 'wrong answer', story: wrong };
    if (!isHealed)
      return { outcome: 'stays down', story: lastLineOf(this.#cluster.log(damaged.id)) };
    if (refused !== undefined) return { outcome: 'reads refused', story: refused };
    return { outcome: 'whole', story: starts > 1 ? `${starts} starts` : '' };
  }

  async #becomes(isSo: () => Promise<boolean>): Promise<boolean> {
    return until('healed', isSo, this.#setup.healMs, pollMs).catch(() => false);
  }

  /** Do all members serve and vote, with tables that have no damage? For etcd: does each member answer a linearizable read? */
  async #isWhole(): Promise<boolean> {
    const { processes: servers, product } = this.#cluster;
    for (const server of servers) await call(server, 'kv/range', { key: btoa('key') });
    if (product === 'etcd') return true;
    const { nodes, coordinators } = await this.#cluster.status('s1');
    const serving = nodes.filter(({ state, damage }) => state === 'SERVING' && damage === '');
    const voting = coordinators.filter(
      ({ answered, learner, leader }) => answered && !learner && leader !== '',
    );
    if (Math.min(serving.length, voting.length) < this.#setup.members) return false;
    const stores = servers.flatMap(({ dataDir }) =>
      ['node', 'coordinator'].map((role) => join(dataDir, role, 'store')),
    );
    for (const store of stores.filter((each) => existsSync(each)))
      await checkTables(store, everything);
    return true;
  }

  async stop(): Promise<void> {
    await this.#cluster.stop();
    rmSync(this.#cluster.dir, { recursive: true, force: true });
  }
}

function lastLineOf(log: string): string {
  return log.trimEnd().split('\n').at(-1)?.slice(0, 900) ?? '';
}
