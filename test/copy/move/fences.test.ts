import t from 'tap';
import { FenceGuard } from '../../../src/copy/move/fence-guard.js';
import { Fences } from '../../../src/copy/move/fences.js';
import type { MoveOptions } from '../../../src/copy/move/stores.js';
import { StandbyMode } from '../../../src/gen/keychaindb/v1/auth.js';

/** The alarms of etcd 3.5: only the first one raises the fence, and only the last one lifts it. */
class OldEtcd {
  readonly listed = new Set<string>();
  isFenced = false;
  hasFollower = false;
  onAlarm = (): void => undefined;
  alarms = async () => [...this.listed];
  refusesWrites = async () => this.isFenced;
  isLocked = async () => this.hasFollower;
  newestRevision = async () => 7;

  async setAlarm(id: string, isRaised: boolean): Promise<void> {
    const had = this.listed.size > 0;
    if (isRaised) this.listed.add(id);
    else this.listed.delete(id);
    if (had !== this.listed.size > 0) this.isFenced = isRaised;
    this.onAlarm();
  }
}

async function fencedMove() {
  const etcd = new OldEtcd();
  const state = { mode: StandbyMode.ACTIVE, term: 3, revision: 7 };
  const said: string[] = [];
  let now = 0;
  const options = {
    etcd,
    ours: { clusterId: async () => Buffer.from('cluster'), state: async () => ({ ...state }) },
    clock: { monotonic: () => now },
    say: (text: string) => said.push(text),
  } as unknown as MoveOptions;
  const fences = await Fences.of(options);
  await fences.raise(2);
  const guard = new FenceGuard(options, fences);
  const nextSecond = (): Promise<void> => {
    now += 1_000;
    return guard.check({ ...state });
  };
  return { etcd, state, said, fences, nextSecond };
}

t.test('M3: a fence that etcd lists and does not obey is raised again', async (t) => {
  const { etcd, said, fences, nextSecond } = await fencedMove();
  await nextSecond();
  t.same(said, []);
  etcd.isFenced = false;
  await nextSecond();
  t.same([etcd.isFenced, await fences.terms()], [true, [3]]);
  t.match(said, [/had fallen/]);
});

t.test('M3: a fence that cannot be proven is an error', async (t) => {
  const { etcd, fences } = await fencedMove();
  etcd.isFenced = false;
  await t.rejects(fences.raise(1), /takes writes in spite of its fence/);
  t.same(await fences.terms(), [2, 1], 'the fence of a later term stays');
});

t.test('a disarmed fence is raised again, unless a follower copies to etcd', async (t) => {
  const { etcd, fences, nextSecond } = await fencedMove();
  await fences.liftThrough(3);
  await nextSecond();
  etcd.hasFollower = true;
  await nextSecond();
  etcd.hasFollower = false;
  await nextSecond();
  t.notOk(etcd.isFenced);
  await nextSecond();
  t.ok(etcd.isFenced);
});

t.test('a fence that comes after a switch to etcd is lifted', async (t) => {
  const { etcd, state, nextSecond } = await fencedMove();
  etcd.isFenced = false;
  etcd.onAlarm = () => Object.assign(state, { mode: StandbyMode.FOLLOWING, term: 5 });
  await nextSecond();
  t.same([etcd.isFenced, etcd.listed.size], [false, 0]);
});
