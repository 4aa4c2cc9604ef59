import { createHash } from 'node:crypto';
import { KeychainError } from '../../../src/base/errors.js';
import { Access, type AuthChange } from '../../../src/gen/keychaindb/v1/auth.js';
import { tokenOf } from '../../../src/model/auth/token.js';
import { check } from '../base/check.js';
import { SeededRandom } from '../base/seeded-random.js';
import { type Asked, SimClient } from './client.js';
import { SimCluster } from './cluster.js';
import { inject } from './fault-plan.js';
import type { Place } from './machine.js';
import { planOf, withSpares } from './plan.js';
import { wallStart } from './process.js';
import { Weather } from './weather.js';

type Change = NonNullable<AuthChange['change']>;

export interface Revocations {
  /** How often the right was taken away. */
  readonly revoked: number;
  /** Reads that nodes answered with the right, and those that they refused without it. */
  readonly served: number;
  readonly refused: number;
  /** Logins that replicas granted. */
  readonly replicaLogins: number;
}

const tokenKey = new Uint8Array(32).fill(7);
const key = Buffer.from('k');
const role = { user: 'ann', role: 'reader' };
/** The key of bob. This user exists only while ann has the right. */
const loginKey = new Uint8Array(32).fill(9);
const hash = {
  salt: { salt: new Uint8Array(16), cost: 2, blockSize: 1, parallel: 1 },
  keyHash: createHash('sha256').update(loginKey).digest(),
};
const faultsMs = 15_000;
const stepMs = 20;

/** `User.since` of the users that are added first and second. */
const [sinceOfRoot, sinceOfAnn] = [2, 3];

function tokenFor(name: string, since: number): string {
  return tokenOf({ tokenKey }, { name, since }, wallStart + 10_000_000);
}

/**
 * An operator gives a user a right and takes it away, again and again, while faults happen. The user reads at every node that runs, also at
 * nodes that are cut off. After the end of the right was acknowledged, no node may serve the user (R28). No node may refuse a right or
 * a login after its grant was acknowledged. Every second seed has spares (R33).
 */
export async function revokeUnderFaults(seed: number): Promise<Revocations> {
  const plan = seed % 2 === 0 ? withSpares(planOf(seed, faultsMs)) : planOf(seed, faultsMs);
  const cluster = new SimCluster({ ...plan, random: new SeededRandom(plan.clusterSeed) });
  const run = new Run(cluster, new SeededRandom(plan.workloadSeed));
  cluster.startAll();
  const operating = run.operate();
  await run.until(plan.warmUpMs + 1_000);
  const weather = new Weather(cluster);
  const from = cluster.schedule.now;
  for (const fault of plan.faults) {
    cluster.schedule.at(from + fault.at, () => inject(weather, fault));
  }
  await run.until(from + faultsMs);
  run.stop();
  void operating;
  return run;
}

class Run implements Revocations {
  readonly #cluster: SimCluster;
  readonly #random: SeededRandom;
  readonly #operator: SimClient;
  /** Grows when the operator begins a change. */
  #round = 0;
  /** What was acknowledged; undefined during a change. */
  #right: 'granted' | 'revoked' | undefined;
  #isStopped = false;
  #failure: unknown;
  revoked = 0;
  served = 0;
  refused = 0;
  replicaLogins = 0;

  constructor(cluster: SimCluster, random: SeededRandom) {
    this.#cluster = cluster;
    this.#random = random;
    this.#operator = new SimClient('operator', cluster, random.fork());
    this.#operator.token = tokenFor('root', sinceOfRoot);
  }

  stop(): void {
    this.#isStopped = true;
  }

  async until(time: number): Promise<void> {
    const { schedule, ghost } = this.#cluster;
    while (schedule.now < time) {
      this.#readEverywhere();
      await schedule.runUntil(schedule.now + stepMs, () => {
        ghost.check();
        const failure = this.#cluster.failure ?? this.#failure;
        if (failure !== undefined) throw failure;
      });
    }
  }

  async operate(): Promise<void> {
    try {
      const permission = { access: Access.READ, from: key, to: undefined };
      for (const change of [
        { $case: 'addUser', value: { name: 'root', password: undefined } },
        { $case: 'addUser', value: { name: 'ann', password: undefined } },
        { $case: 'grantRole', value: { user: 'root', role: 'root' } },
        { $case: 'addRole', value: { name: role.role } },
        { $case: 'grantPermission', value: { role: role.role, permission } },
        { $case: 'enable', value: { tokenKey } },
      ] as const) {
        await this.#change(change);
      }
      while (!this.#isStopped) {
        await this.#turnTo('granted', [
          { $case: 'addUser', value: { name: 'bob', password: { text: '', hash } } },
          { $case: 'grantRole', value: role },
        ]);
        await this.#turnTo('revoked', [
          { $case: 'revokeRole', value: role },
          { $case: 'removeUser', value: { name: 'bob' } },
        ]);
        this.revoked += 1;
      }
    } catch (error) {
      this.#failure ??= error;
    }
  }

  async #turnTo(right: 'granted' | 'revoked', changes: readonly Change[]): Promise<void> {
    this.#round += 1;
    this.#right = undefined;
    for (const change of this.#random.chance(0.5) ? changes : changes.toReversed())
      await this.#change(change);
    this.#right = right;
    await this.#pause();
  }

  #pause(): Promise<void> {
    return new Promise((resolve) => {
      this.#cluster.schedule.after(this.#random.between(1, 300), resolve);
    });
  }

  /** Tries until the change is acknowledged, or was made by a try before. */
  async #change(change: Change): Promise<void> {
    while (!this.#isStopped) {
      try {
        await this.#operator.write(
          (request) => ({ $case: 'changeAuth', value: { change: { change }, request } }),
          () => undefined,
        );
        return;
      } catch (thrown) {
        if (!(thrown instanceof KeychainError)) throw thrown;
        const isDone = /^(USER|ROLE)_(EXISTS|NOT_FOUND)$/.test(thrown.reason);
        if (isDone) return;
        await this.#pause();
      }
    }
  }

  #readEverywhere(): void {
    const login = { user: 'bob', password: '', key: loginKey, local: false };
    for (const place of this.#cluster.of('node')) {
      this.#ask(place, { $case: 'get', value: { key, node: '' } }, tokenFor('ann', sinceOfAnn));
      this.#ask(place, { $case: 'login', value: login }, undefined);
    }
  }

  #ask({ id, node, process }: Place, operation: Asked, token: string | undefined): void {
    if (node === undefined || process?.isDead !== false) return;
    const [round, right] = [this.#round, this.#right];
    const asked = { id: 0, timeoutMs: 2_000, trace: new Uint8Array(0), token, operation };
    void node.execute(asked).then(({ result }) => {
      const reason = result?.$case === 'error' ? result.value.reason : '';
      const isServed = reason === '' || reason === 'KEY_NOT_FOUND';
      const isRefused = reason === 'NOT_PERMITTED' || reason === 'LOGIN_FAILED';
      if (operation.$case === 'get' && isServed) this.served += 1;
      if (operation.$case === 'get' && isRefused) this.refused += 1;
      if (result?.$case === 'login' && node.state.replica.isCurrent) this.replicaLogins += 1;
      if (right === undefined || round !== this.#round) return;
      const facts = { node: id, verb: operation.$case, right, now: this.#cluster.schedule.now };
      try {
        const isWrong = right === 'granted' ? isRefused : isServed;
        check(!isWrong, 'users', 'every node follows an acknowledged change of users', facts);
      } catch (error) {
        this.#failure ??= error;
      }
    });
  }
}
