/*
 * An operator follows docs/regions.md. The test names the lists, and adds the flags that the page leaves out. A `keychaindb server` line
 * starts that server, or restarts it.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import type { StatusReport } from '../../src/api/status/report.js';
import { connect } from '../../src/client/client.js';
import { freePorts } from '../../src/net/socket/free-ports.js';
import { until } from '../../tools/lab/base/until.js';
import { Program } from '../../tools/lab/programs/program.js';
import { runProgram } from '../support/commands.js';
import { commandsOf, documentAt, samplesOf } from '../support/manual-pages.js';
import { root } from '../support/release-builds.js';
import { testDir } from '../support/test-dir.js';

const program = [process.execPath, join(root, 'dist/src/cmd/main.js')];
const page = documentAt('docs/regions.md');
const waitMs = 120_000;

class Sites {
  readonly t: Test;
  readonly dir: string;
  readonly lists: Readonly<Record<string, readonly string[]>>;
  readonly ports: readonly number[];
  readonly running = new Map<string, Program>();
  readonly #commands = new Map<string, readonly string[]>();

  constructor(t: Test, lists: Sites['lists'], ports: readonly number[]) {
    this.t = t;
    this.dir = testDir(t);
    this.lists = lists;
    this.ports = ports;
  }

  /** @param lists the servers of each list that the page names */
  static async of(t: Test, lists: Sites['lists']): Promise<Sites> {
    const ports = await freePorts(2 * Object.values(lists).flat().length);
    const sites = new Sites(t, lists, ports);
    t.teardown(() => Promise.all([...sites.running.keys()].map((id) => sites.stop(id))));
    return sites;
  }

  address(id: string, isPeer = false): string {
    const place = Object.values(this.lists).flat().indexOf(id);
    return `127.0.0.1:${this.ports[2 * place + Number(isPeer)]}`;
  }

  get endpoints(): readonly string[] {
    return [...this.running.keys()].filter((id) => id !== 'w').map((id) => this.address(id));
  }

  async stop(id: string, signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    await this.running.get(id)?.stop(signal);
    this.running.delete(id);
  }

  async start(id: string, words = this.#commands.get(id) ?? []): Promise<void> {
    await this.stop(id, 'SIGTERM');
    this.#commands.set(id, words);
    const own = ['--data-dir', join(this.dir, id), '--peer-listen', this.address(id, true)];
    const argv = [...program, ...words, ...own, '--listen', this.address(id)];
    this.running.set(id, new Program(argv, join(this.dir, `${id}.log`)));
  }

  run(...words: readonly string[]) {
    const env = { KEYCHAINDB_ENDPOINTS: this.endpoints.join(), KEYCHAINDB_TIMEOUT: '15s' };
    return runProgram([...program, ...words], { env, cwd: this.dir });
  }

  async status(what: string, holds: (report: StatusReport) => boolean): Promise<StatusReport> {
    let text = '';
    const isSo = async (): Promise<boolean> => {
      text = (await this.run('status', '-o', 'json')).stdout;
      return text !== '' && holds(JSON.parse(text));
    };
    await until(what, isSo, waitMs, 300).catch((error) => {
      throw new Error(`${error.message}: ${text}`);
    });
    return JSON.parse(text);
  }

  /** Types the samples under one heading. */
  async follow(heading: string): Promise<void> {
    const section = page.split(/^#{2,3} /m).find((text) => text.startsWith(`${heading}\n`)) ?? '';
    const samples = samplesOf(section);
    this.t.ok(samples.length > 0, heading);
    for (const sample of samples) {
      const named = /^# (?:On|For) (.*)/.exec(sample.text)?.[1]?.match(/\b([a-z]\d|w)\b/g);
      for (const id of named ?? ['']) {
        for (const [line = '', ...shown] of commandsOf(sample))
          if (!line.startsWith('#')) await this.#type(id, line, shown);
      }
    }
  }

  async #type(id: string, line: string, shown: readonly string[]): Promise<void> {
    const listOf = (name: string) =>
      this.lists[name]?.map((each) => `${each}=${this.address(each, true)}`).join() ?? id;
    const words = line
      .replaceAll(/\$([A-Z]+)/g, (_, name) => listOf(name))
      .replaceAll(/(\w+):(7400|7100)/g, (_, host, port) => this.address(host, port === '7100'))
      .split(' ')
      .slice(1);
    if (words[0] === 'server') return this.start(id, words);
    // The page assumes that an operator sees a restarted server back before going on.
    if (words[0] === 'wait') await this.status('all are known', this.#knowsAll);
    const { code, stdout, stderr } = await this.run(...words);
    this.t.equal(code, words[0] === 'status' ? 6 : 0, `${id} ${line}`, { stdout, stderr });
    for (const part of shown.flatMap((text) => text.split('…')).filter(Boolean))
      this.t.match(stdout + stderr, part);
  }

  readonly #knowsAll = ({ servers }: StatusReport): boolean =>
    [...this.running.keys()].every((id) => servers.some((server) => server.id === id));
}

const chainOf = ({ nodes }: StatusReport) => nodes.filter(({ state }) => state === 'SERVING');
const idsOf = (rows: readonly { id: string }[]) => rows.map(({ id }) => id).sort();
const votersOf = ({ servers }: StatusReport) => idsOf(servers.filter((s) => s.coordinator !== ''));

/** Writes until it is stopped. Then it checks that the cluster has each write that was acknowledged. */
function write(t: Test, sites: Sites): () => Promise<void> {
  const client = connect({ endpoints: sites.endpoints });
  const acknowledged: string[] = [];
  let isStopped = false;
  const writing = (async () => {
    for (let count = 0; !isStopped; count += 1) {
      const key = `writes/${count}`;
      const isDone = await client.put(key, 'x').catch(() => undefined);
      if (isDone) acknowledged.push(key);
      // A steady trickle, which leaves the cores to the servers.
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  })();
  t.teardown(() => {
    isStopped = true;
    client.close();
  });
  return async () => {
    isStopped = true;
    await writing;
    const stored = (await sites.run('ls', 'writes/')).stdout.split('\n');
    t.ok(acknowledged.length > 0);
    t.same(
      acknowledged.filter((key) => !stored.includes(key)),
      [],
    );
  };
}

t.test('five servers keep three copies and five votes', async (t) => {
  const five = ['a1', 'a2', 'b1', 'b2', 'c1'];
  const sites = await Sites.of(t, { FIVE: five });
  const isWhole = (report: StatusReport): boolean =>
    report.healthy && votersOf(report).length === 5 && chainOf(report).length === 3;
  await sites.follow('Five servers, three copies');
  const first = await sites.status('three serve', isWhole);
  const zones = chainOf(first).map(({ zone }) => zone);
  t.same(zones.sort(), ['a', 'b', 'c']);
  t.same(first.copies, { count: 3, minimum: 3, mayStop: five, survives: 2 });
  const check = write(t, sites);

  const drained = await sites.run('chain', 'drain', 'c1');
  t.match(drained, { code: 0, stderr: '3 copies of the data are left' });
  await sites.start('c1');
  const back = await sites.status('c1 is back', (r) => isWhole(r) && idsOf(chainOf(r))[2] === 'c1');

  const [lost = ''] = idsOf(back.nodes.filter(({ surplus }) => surplus));
  await sites.stop(lost);
  rmSync(join(sites.dir, lost), { recursive: true });
  await sites.start(lost);
  const isReplaced = ({ coordinators }: StatusReport) =>
    coordinators.some(({ id, memberId, learner }) => id === lost && memberId !== lost && !learner);
  const whole = await sites.status('it votes again', (r) => isWhole(r) && isReplaced(r));

  for (const id of idsOf(chainOf(whole)).slice(0, 2)) await sites.stop(id);
  await sites.status('the other three serve', (report) =>
    [...sites.running.keys()].every((id) => idsOf(chainOf(report)).includes(id)),
  );
  t.equal((await sites.run('put', 'after', 'two failures')).code, 0);
  await check();
});

t.test('status tells when a witness lets writes have one copy', async (t) => {
  const sites = await Sites.of(t, { ALL: ['s1', 's2', 'w'] });
  await sites.follow('Two servers and a witness');
  const { servers, copies } = await sites.status('all run', (report) => report.healthy);
  t.match(servers.at(-1), { id: 'w', state: 'voting', role: 'witness' });
  t.same(copies, { count: 2, minimum: 1, mayStop: ['s1', 's2', 'w'], survives: 1 });
  const metrics = await (await fetch(`http://${sites.address('w')}/metrics`)).text();
  for (const name of ['witnesses', 'raft_members_outside_chain'])
    t.match(metrics, new RegExp(`^keychaindb_${name}(\\{.*\\})? 1$`, 'm'));
  t.equal((await sites.run('status', '--endpoints', sites.address('w', true))).code, 0);
  await sites.stop('s2');
  await sites.status('s1 is alone', ({ problems }) =>
    problems.some(({ kind, id }) => kind === 'one-copy' && id === 's1'),
  );
  t.equal((await sites.run('put', 'with', 'one copy')).code, 0);
});

t.test('replicas take over from a lost region, and the members move back later', async (t) => {
  const [EAST, WEST] = [
    ['e1', 'e2', 'e3'],
    ['w1', 'w2', 'w3'],
  ];
  const sites = await Sites.of(t, { EAST, WEST });
  const rules = (ids: readonly string[]) =>
    sites.status(`${ids} serve and vote`, (report) => {
      const roles = [idsOf(chainOf(report)), votersOf(report)];
      return report.healthy && report.servers.length === 6 && roles.join() === [ids, ids].join();
    });
  await sites.follow('Replicas in another region');
  t.same((await rules(EAST)).advice, []);

  await sites.run('put', 'before', 'the loss');
  // A strong read at a replica returns only when that has the write.
  for (const id of WEST) await sites.run('get', 'before', '--endpoints', sites.address(id));
  await Promise.all(EAST.map((id) => sites.stop(id)));
  await sites.follow('A lost region');
  await sites.follow('Its return');
  t.equal((await rules(WEST)).copies.minimum, 2);
  const read = await sites.run('get', 'before', '--endpoints', sites.address('e1'));
  t.equal(read.stdout.trim(), 'the loss');

  const check = write(t, sites);
  await sites.follow('A planned switch');
  t.equal((await rules(EAST)).copies.minimum, 2);
  await check();
});
