import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { promisify } from 'node:util';
import t, { type Test } from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { EtcdClient } from '../../tools/lab/etcd-api/client.js';
import { Lab, main, unusedAddress } from '../../tools/lab/processes/cluster.js';
import type { Product } from '../../tools/lab/processes/command-lines.js';
import { call } from '../../tools/lab/processes/members.js';
import { needs, programPath } from '../support/programs.js';
import { testDir } from '../support/test-dir.js';

/* The procedures of etcd's manual, with etcdctl and etcd's flags alone. The same script runs against etcd. */

t.setTimeout(1_200_000);

interface Listed {
  readonly id: string;
  readonly status: string;
  readonly name: string;
  readonly peerUrl: string;
  readonly isLearner: boolean;
}

class Operator {
  readonly lab: Lab;
  /** The servers that clients use. */
  readonly inUse = new Set<string>();
  readonly #product: Product;
  readonly #program: readonly string[];

  constructor(dir: string, product: Product) {
    this.lab = Lab.around([], dir);
    this.#product = product;
    this.#program =
      product === 'etcd'
        ? ['setpriv', '--pdeathsig', 'KILL', programPath('etcd')]
        : [process.execPath, main, 'server'];
  }

  async etcdctl(...words: readonly string[]): Promise<string> {
    const endpoints = [...this.inUse].map((name) => this.lab.named(name).grpc);
    const args = [`--endpoints=${endpoints}`, '--command-timeout=30s', ...words];
    return (await promisify(execFile)(programPath('etcdctl'), args)).stdout;
  }

  /** etcd refuses a change for some seconds after the previous one. */
  change(...words: readonly string[]): Promise<string> {
    return until(words.join(' '), () => this.etcdctl('member', ...words), 120_000, 500);
  }

  /** etcd 3.4 lists the members that one server knows, and a new member exits if it asks a peer that does not know it yet. */
  async applied(): Promise<void> {
    if (this.#product !== 'etcd') return;
    for (const name of this.inUse) {
      const read = () => call(this.lab.named(name), 'kv/range', { key: btoa('key') });
      await until(`${name} has applied the change`, read);
    }
  }

  async member(nameOrId: string): Promise<Listed | undefined> {
    return (await this.members()).find(({ id, name }) => nameOrId === id || nameOrId === name);
  }

  async members(): Promise<readonly Listed[]> {
    return (await this.change('list'))
      .trim()
      .split('\n')
      .map((row) => {
        const [id = '', status = '', name = '', peerUrl = '', , learner] = row.split(', ');
        return { id, status, name, peerUrl, isLearner: learner === 'true' };
      });
  }

  async idOf(name: string): Promise<string> {
    return (await this.member(name))?.id ?? assert.fail(`${name} is not listed`);
  }

  async start(name: string, peerUrl: string, group: readonly string[]): Promise<void> {
    const grpc = this.lab.ids.includes(name) ? this.lab.named(name).grpc : await unusedAddress();
    const dataDir = join(this.lab.dir, name);
    const argv = [
      ...this.#program,
      `--name=${name}`,
      `--data-dir=${dataDir}`,
      `--listen-client-urls=http://${grpc}`,
      `--advertise-client-urls=http://${grpc}`,
      `--listen-peer-urls=${peerUrl}`,
      `--initial-advertise-peer-urls=${peerUrl}`,
    ];
    this.lab.add({ role: 'server', id: name, grpc, http: grpc, dataDir, argv, group, pid: 0 }, [
      name,
    ]);
    this.lab.start(name);
  }

  async use(name: string): Promise<void> {
    await until(
      `${name} is healthy`,
      async () => (await this.lab.fetch(name, '/health')).ok,
      120_000,
    );
    this.inUse.add(name);
  }

  async add(t: Test, name: string, { asLearner }: { readonly asLearner: boolean }): Promise<void> {
    const peerUrl = `http://${await unusedAddress()}`;
    const said = await this.change('add', name, `--peer-urls=${peerUrl}`, `--learner=${asLearner}`);
    const id = /Member +(\w+) added/.exec(said)?.[1] ?? '';
    const listed = { id, peerUrl, isLearner: asLearner };
    await this.applied();
    t.same(await this.member(id), { ...listed, status: 'unstarted', name: '' });
    if (asLearner) await t.rejects(this.etcdctl('member', 'promote', id), /in sync with leader/);
    const cluster = /ETCD_INITIAL_CLUSTER="(.*)"/.exec(said)?.[1];
    await this.start(name, peerUrl, [
      `--initial-cluster=${cluster}`,
      '--initial-cluster-state=existing',
    ]);
    t.same(await until('its start', async () => (await this.member(name)) ?? false), {
      ...listed,
      status: 'started',
      name,
    });
    if (asLearner) await this.change('promote', id);
    await this.use(name);
    await this.applied();
    t.has(await this.member(name), { id, isLearner: false });
  }

  async remove(name: string): Promise<void> {
    const id = await this.idOf(name);
    this.inUse.delete(name);
    // A removal whose answer was lost has happened all the same.
    const isGone = async (): Promise<boolean> => {
      await this.etcdctl('member', 'remove', id).catch(() => undefined);
      return (await this.member(id)) === undefined;
    };
    await until(`${name} is removed`, isGone, 120_000, 500);
    await this.lab.wipe(name);
  }
}

/** Resolves with the acknowledged keys when the signal has come. */
async function write(operator: Operator, signal: AbortSignal): Promise<readonly string[]> {
  const clients = new Map<string, EtcdClient>();
  const acknowledged: string[] = [];
  for (let count = 0; !signal.aborted; count += 1) {
    const names = [...operator.inUse];
    const { grpc } = operator.lab.named(names[count % names.length] ?? '');
    const client = clients.get(grpc) ?? new EtcdClient(grpc);
    clients.set(grpc, client);
    const key = `written/${count}`;
    if (!(await client.call('Put', { key: Buffer.from(key) }))['error']) acknowledged.push(key);
    await setTimeout(20);
  }
  for (const client of clients.values()) client.close();
  return acknowledged;
}

for (const product of ['keychaindb', 'etcd'] as const) {
  t.test(
    `${product} grows, replaces a member, moves one, and shrinks`,
    needs('etcd', 'etcdctl'),
    async (t) => {
      const operator = new Operator(testDir(t), product);
      const { lab } = operator;
      const stop = new AbortController();
      t.teardown(() => {
        stop.abort();
        if (!t.passing()) for (const id of lab.ids) process.stderr.write(lab.log(id).slice(-3_000));
        return lab.stop();
      });
      const first = `http://${await unusedAddress()}`;
      await operator.start('m1', first, [`--initial-cluster=m1=${first}`]);
      await operator.use('m1');
      const writes = write(operator, stop.signal);
      for (const name of ['m2', 'm3']) await operator.add(t, name, { asLearner: true });

      const promoteFounder = operator.etcdctl('member', 'promote', await operator.idOf('m1'));
      await t.rejects(promoteFounder, /can only promote a learner member\n/);

      const lost = await operator.idOf('m2');
      await lab.kill('m2');
      await operator.remove('m2');
      await operator.add(t, 'm2', { asLearner: false });
      t.not(await operator.idOf('m2'), lost);

      for (const name of ['m3', 'm1']) {
        const [id, peerUrl] = [await operator.idOf(name), `http://${await unusedAddress()}`];
        await operator.change('update', id, `--peer-urls=${peerUrl}`);
        operator.inUse.delete(name);
        await operator.applied();
        t.has(await operator.member(name), { id, peerUrl });
        await lab.kill(name, 'SIGTERM');
        await operator.start(name, peerUrl, lab.named(name).group ?? []);
        await operator.use(name);
        await operator.applied();
        t.has(await operator.member(name), { id, peerUrl });
      }

      for (const name of ['m1', 'm2']) await operator.remove(name);
      t.match(await operator.members(), { length: 1, 0: { name: 'm3' } });
      await until('a write', () => operator.etcdctl('put', 'last', '1'));
      stop.abort();
      const acknowledged = await writes;
      const present = new Set(
        (await operator.etcdctl('get', '--prefix', 'written/', '--keys-only')).split('\n'),
      );
      t.ok(acknowledged.length > 20);
      t.same(
        acknowledged.filter((key) => !present.has(key)),
        [],
      );
    },
  );
}
