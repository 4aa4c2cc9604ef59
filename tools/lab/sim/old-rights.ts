import { KeychainError } from '../../../src/base/errors.js';
import type { AuthChange } from '../../../src/gen/keychaindb/v1/auth.js';
import { CoordinatorService } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { tokenOf } from '../../../src/model/auth/token.js';
import { check } from '../base/check.js';
import { SimClient } from './client.js';
import { Core } from './core.js';
import type { Machine } from './machine.js';
import { wallStart } from './process.js';
import { Script } from './script.js';

type Change = NonNullable<AuthChange['change']>;

const tokenKey = new Uint8Array(32).fill(7);
const tokenFor = (name: string, since: number): string =>
  tokenOf({ tokenKey }, { name, since }, wallStart + 100_000_000);
/** `since` is the number of the change that adds the user, plus one. */
const tokens = { root: tokenFor('root', 2), eve: tokenFor('eve', 3), nobody: '' };
type Caller = keyof typeof tokens;

const setUp: readonly Change[] = [
  { $case: 'addUser', value: { name: 'root', password: undefined } },
  { $case: 'addUser', value: { name: 'eve', password: undefined } },
  { $case: 'grantRole', value: { user: 'root', role: 'root' } },
  { $case: 'grantRole', value: { user: 'eve', role: 'root' } },
];

/** The model: each change, and the callers who are no operators after it. */
const rounds: readonly (readonly [Change, readonly Caller[]])[] = [
  [{ $case: 'enable', value: { tokenKey } }, ['nobody']],
  [{ $case: 'removeUser', value: { name: 'eve' } }, ['nobody', 'eve']],
];

/**
 * R28 for the calls of operators. A server misses a change of the users, and is called while it finds its way back: some calls wait
 * for its network. Resolves with the number of root's calls that have passed there.
 */
export async function callOnOldRights(seed: number): Promise<number> {
  const cluster = new Script(seed, { servers: { count: seed % 3 === 0 ? 5 : 3 }, usesKey: true });
  const core = Core.all(cluster);
  cluster.startAll();
  await cluster.until('all servers serve', () => core.isWhole);
  const root = new SimClient('operator', cluster, cluster.random.fork());
  root.token = tokens.root;
  const make = (change: Change): Promise<unknown> =>
    cluster.done('the users are changed', acknowledged(root, change));
  for (const change of setUp) await make(change);
  let passed = 0;
  for (const [change, refused] of rounds) {
    const stale = cluster.random.pick(cluster.machines);
    const restarts = cluster.random.chance(0.7);
    if (restarts) cluster.crash(stale, false);
    for (const { id } of cluster.machines.filter((other) => other !== stale)) {
      cluster.network.clog(stale.id, id);
      cluster.network.clog(id, stale.id);
    }
    await make(change);
    if (restarts) cluster.start(stale);
    passed += await callDuringReturn(cluster, stale, refused);
    await cluster.until('all servers serve again', () => core.isWhole);
  }
  return passed;
}

async function acknowledged(root: SimClient, change: Change): Promise<void> {
  for (;;) {
    const reason = await root
      .write(
        (request) => ({ $case: 'changeAuth', value: { change: { change }, request } }),
        () => undefined,
      )
      .then(
        () => '',
        (thrown: unknown) => KeychainError.from(thrown).reason,
      );
    // An earlier try may have made the change.
    if (/^(|USER_EXISTS|USER_NOT_FOUND)$/.test(reason)) return;
  }
}

async function callDuringReturn(
  cluster: Script,
  stale: Machine,
  refused: readonly Caller[],
): Promise<number> {
  const passed: Caller[] = [];
  const calls: Promise<unknown>[] = [];
  const cutMs = cluster.random.between(500, 6_000);
  cluster.schedule.after(cutMs, () => cluster.network.healAll());
  for (const end = cluster.schedule.now + cutMs + 4_000; cluster.schedule.now < end;) {
    for (const caller of [...refused, 'root'] as const) {
      const options = { headers: { token: tokens[caller] }, timeoutMs: 10_000 };
      // It changes nothing, and needs the leader as a change does.
      const call = stale
        .role('proxy')
        .clients?.run(CoordinatorService.snapshotCluster.path, {}, options);
      calls.push(Promise.allSettled([call?.then(() => passed.push(caller))]));
    }
    await cluster.pass(cluster.random.between(20, 300));
  }
  await cluster.done('all calls are answered', Promise.all(calls));
  const intruders = passed.filter((caller) => caller !== 'root');
  check(intruders.length === 0, 'users', "no operator's call passes on old rights", {
    server: stale.id,
    intruders,
  });
  return passed.length;
}
