/* Each installer takes a cluster through its life under writes. The tests make the installers' calls; the installers do not run. */
import { rmSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { EtcdClient, type Fields } from '../../tools/lab/etcd-api/client.js';
import { succeed } from '../../tools/lab/etcd-api/snapshots.js';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { credentialsOf } from '../../tools/lab/programs/secure-servers.js';
import {
  type Installer,
  installers,
  type Machine,
  machineOf,
  Pki,
  processOf,
} from '../support/installers.js';
import { needs } from '../support/programs.js';
import { testDir } from '../support/test-dir.js';

t.setTimeout(900_000);

interface Member {
  readonly ID: string;
  readonly name: string;
  readonly peerURLs: readonly string[];
  readonly isLearner: boolean;
}

class Installation {
  readonly lab: Lab;
  /** Those that have joined, the oldest first. */
  readonly machines: Machine[] = [];
  readonly #installer: Installer;
  readonly #clients = new Map<Machine, EtcdClient>();

  constructor(t: Test, installer: Installer) {
    this.#installer = installer;
    this.lab = Lab.around([], testDir(t));
    t.teardown(async () => {
      for (const client of this.#clients.values()) client.close();
      await this.lab.stop();
    });
  }

  clientOf(machine: Machine): EtcdClient {
    const files = this.#installer.managerOf(new Pki(this.lab.dir));
    return this.#clients.getOrInsertComputed(
      machine,
      () => new EtcdClient(machine.client, credentialsOf(files)),
    );
  }

  /** All installers try their calls again. */
  call(at: Machine, method: string, request: Fields = {}): Promise<Fields> {
    const attempt = (): Promise<Fields> => {
      if (!this.lab.isRunning(at.name)) throw new Error(this.lab.log(at.name).slice(-1_000));
      return succeed(this.clientOf(at), method, request);
    };
    return until(`${method} at ${at.name}`, attempt, 120_000, 250);
  }

  async members(at = this.machines[0] as Machine): Promise<readonly Member[]> {
    return (await this.call(at, 'MemberList', { linearizable: true }))['members'] as Member[];
  }

  start(machine: Machine, list: readonly Pick<Member, 'name' | 'peerURLs'>[], state: string): void {
    const entries = list.flatMap(({ name, peerURLs }) =>
      peerURLs.map((url) => `${name || machine.name}=${url}`),
    );
    const origin = { 'initial-cluster': entries.join(), 'initial-cluster-state': state };
    const process_ = processOf(this.#installer, machine, this.lab.dir, state === '' ? {} : origin);
    this.lab.add(process_, [machine.name]);
    this.lab.start(machine.name);
  }

  async found(machine: Machine): Promise<void> {
    const { name, peerUrls: peerURLs } = machine;
    this.start(machine, [{ name, peerURLs }], 'new');
    await this.#admit(machine);
  }

  async add(machine: Machine): Promise<void> {
    const [at] = this.machines as [Machine];
    const { addsLearners: isLearner } = this.#installer;
    const added = await this.call(at, 'MemberAdd', { peerURLs: machine.peerUrls, isLearner });
    this.start(machine, added['members'] as Member[], 'existing');
    if (isLearner) {
      await this.call(machine, 'Range', { key: Buffer.from('health'), serializable: true });
      await this.call(at, 'MemberPromote', { ID: (added['member'] as Member).ID });
    }
    await this.#admit(machine);
  }

  /** Talos corrects the list if it lacks one of its peer URLs. The others only look at the health. */
  async #admit(machine: Machine): Promise<void> {
    const { name, peerUrls: peerURLs } = machine;
    await this.call(machine, 'Range', { key: Buffer.from('health') });
    const listed = async () =>
      (await this.members(machine)).find((each) => each.name === name && !each.isLearner) ?? false;
    const member = await until(`${name} is a full member`, listed, 120_000, 250);
    if (this.machines.length === 0 && this.#installer.hasTwoAddresses)
      await this.call(machine, 'MemberUpdate', { ID: member.ID, peerURLs });
    this.machines.push(machine);
  }

  async restart(machine: Machine): Promise<void> {
    await this.lab.kill(machine.name, 'SIGTERM');
    if (this.#installer.restartsWithoutList) this.start(machine, [], '');
    else this.lab.start(machine.name);
    await this.call(machine, 'Range', { key: Buffer.from('health') });
  }

  async removeOldest(): Promise<Machine> {
    const [machine, other] = this.machines as [Machine, Machine];
    const members = await this.members(other);
    const idOf = (of: Machine) => members.find(({ name }) => name === of.name)?.ID;
    const ID = idOf(machine);
    const { leader } = await this.call(machine, 'Status');
    if (this.#installer.movesLeader && leader === ID)
      await this.call(machine, 'MoveLeader', { targetID: idOf(other) });
    const asked = this.clientOf(this.#installer.leavesByItself ? machine : other);
    const isGone = async (): Promise<boolean> => {
      const { error } = await asked.call('MemberRemove', { ID });
      if (error === undefined || (await this.members(other)).every((m) => m.ID !== ID)) return true;
      throw new Error(String(error));
    };
    await until(`${machine.name} is removed`, isGone, 120_000, 250);
    this.machines.shift();
    await this.lab.kill(machine.name, 'SIGTERM');
    rmSync(this.lab.named(machine.name).dataDir, { recursive: true });
    return machine;
  }
}

/** Puts new keys at each server in turn. */
function write(cluster: Installation) {
  const acknowledged: string[] = [];
  let isOver = false;
  const writing = (async () => {
    for (let count = 0; !isOver; count += 1) {
      const [key, { machines }] = [`key/${count}`, cluster];
      const client = cluster.clientOf(machines[count % machines.length] as Machine);
      const [{ error }] = await Promise.all([
        client.call('Put', { key: Buffer.from(key) }),
        setTimeout(100),
      ]);
      if (error === undefined) acknowledged.push(key);
    }
  })();
  return {
    async flow(): Promise<void> {
      const before = acknowledged.length;
      await until('writes flow', () => acknowledged.length > before + 3);
    },
    async stop(): Promise<readonly string[]> {
      isOver = true;
      await writing;
      return acknowledged;
    },
  };
}

async function live(t: Test, installer: Installer): Promise<void> {
  const cluster = new Installation(t, installer);
  await cluster.found(await machineOf(installer, 1));
  const writes = write(cluster);
  t.teardown(writes.stop);
  const check = async (stage: string): Promise<void> => {
    await writes.flow();
    const listed = (await cluster.members()).map((m) => [m.name, m.peerURLs, m.isLearner]);
    const expected = cluster.machines.map(({ name, peerUrls }) => [name, peerUrls, false]);
    t.strictSame(listed.sort(), expected.sort(), stage);
    const [first] = cluster.machines as [Machine];
    t.same((await cluster.call(first, 'Alarm'))['alarms'], []);
    const hasNoErrors = async () => `${(await cluster.call(first, 'Status'))['errors']}` === '';
    await until('the status has no errors', hasNoErrors);
  };
  await check('one server');
  for (const number of [2, 3]) await cluster.add(await machineOf(installer, number));
  await cluster.restart(cluster.machines[1] as Machine);
  await check('three servers');
  for (const number of [4, 5, 6]) {
    if (installer.replacesInPlace) await cluster.add(await cluster.removeOldest());
    else {
      await cluster.add(await machineOf(installer, number));
      await cluster.removeOldest();
    }
    await check(`${number - 3} of three are replaced`);
  }
  while (cluster.machines.length > 1) await cluster.removeOldest();
  await check('one server again');

  const acknowledged = await writes.stop();
  const range = { key: Buffer.from('key/'), range_end: Buffer.from('key0') };
  const { kvs } = await cluster.call(cluster.machines[0] as Machine, 'Range', range);
  const stored = new Set((kvs as Fields[]).map(({ key }) => String(key)));
  t.same([...new Set(acknowledged).difference(stored)], [], 'no acknowledged write is lost');
}

for (const [name, installer] of Object.entries(installers))
  t.test(`${name} grows a cluster, replaces each server, and shrinks it`, needs('openssl'), (t) =>
    live(t, installer),
  );
