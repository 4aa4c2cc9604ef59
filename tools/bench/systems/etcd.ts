import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { etcdProgram } from './etcd-program.js';
import {
  type Counts,
  countsOf,
  type Door,
  metricsText,
  restartMs,
  type ServerProcess,
  type System,
} from './system.js';

const readyMs = 20_000;

/** The version of the etcd to compare with; undefined if there is none. */
export function etcdVersion(): string | undefined {
  const { stdout, status } = spawnSync(etcdProgram(), ['--version'], { encoding: 'utf8' });
  return status === 0 ? stdout.split('\n')[0]?.replace('etcd Version: ', '') : undefined;
}

interface Member {
  readonly address: string;
  readonly peerUrl: string;
  child?: ChildProcess;
}

/** Members of etcd on this machine, each with a real data directory and synced writes. */
export class Etcd implements System {
  readonly name = 'etcd';
  readonly #members: readonly Member[];
  readonly #dir: string;
  #leader = 0;

  private constructor(members: readonly Member[], dir: string) {
    this.#members = members;
    this.#dir = dir;
  }

  static async start(count = 3): Promise<Etcd> {
    const ports = await freePorts(count * 2);
    const members = ports.slice(0, count).map((port, at) => ({
      address: `127.0.0.1:${port}`,
      peerUrl: `http://127.0.0.1:${ports[count + at]}`,
    }));
    const etcd = new Etcd(members, await mkdtemp(join(tmpdir(), 'keychaindb-bench-etcd-')));
    try {
      for (const member of members) etcd.#spawn(member, 'new');
      etcd.#leader = await ready(etcd.#addresses);
      return etcd;
    } catch (error) {
      await etcd.stop();
      throw error;
    }
  }

  get processes(): readonly ServerProcess[] {
    return this.#members.map(({ child }, at) => ({
      id: nameOf(at),
      role: 'member',
      pid: child?.pid ?? 0,
    }));
  }

  get #addresses(): readonly string[] {
    return this.#members.map(({ address }) => address);
  }

  #spawn(member: Member, state: 'new' | 'existing'): void {
    const name = nameOf(this.#members.indexOf(member));
    // Default settings, except for the log and for the space that a long run needs.
    const flags = {
      name,
      'data-dir': join(this.#dir, name),
      'listen-client-urls': `http://${member.address}`,
      'advertise-client-urls': `http://${member.address}`,
      'listen-peer-urls': member.peerUrl,
      'initial-advertise-peer-urls': member.peerUrl,
      'initial-cluster': this.#members.map(({ peerUrl }, at) => `${nameOf(at)}=${peerUrl}`).join(),
      'initial-cluster-state': state,
      'log-level': 'error',
      'quota-backend-bytes': 16 * 2 ** 30,
    };
    const args = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`);
    // etcd doesn't watch its parent: so the kernel kills it when its parent is gone.
    member.child = spawn('setpriv', ['--pdeathsig', 'KILL', etcdProgram(), ...args], {
      stdio: 'ignore',
    });
  }

  /** Kills a follower, and resolves when it answers linearizable reads again. */
  async restart({ isEmpty }: { readonly isEmpty: boolean }): Promise<void> {
    const leader = await ready(this.#addresses);
    const at = (leader + 1) % this.#members.length;
    const [member, other = ''] = [this.#members[at] as Member, this.#addresses[leader]];
    const own = isEmpty ? await post(member.address, 'maintenance/status', {}) : undefined;
    await kill(member);
    if (own !== undefined) {
      await rm(join(this.#dir, nameOf(at)), { recursive: true });
      await post(other, 'cluster/member/remove', { ID: own.header.member_id });
      await post(other, 'cluster/member/add', { peerURLs: [member.peerUrl] });
    }
    this.#spawn(member, 'existing');
    await post(member.address, 'kv/range', { key: 'AA==' }, () => {
      // A new member exits if it asks a peer that has not applied its addition yet.
      if (member.child?.exitCode !== null) this.#spawn(member, 'existing');
    });
  }

  get leader(): Door {
    return this.#door('etcd, leader', [this.#addresses[this.#leader] ?? '']);
  }

  /** Spreads connections over the members, as etcd's own client does. */
  get all(): Door {
    return this.#door('etcd, all members', this.#addresses);
  }

  #door(name: string, asked: readonly string[]): Door {
    return {
      name,
      protocol: 'etcd',
      grpc: asked,
      http: asked,
      processes: this.processes,
      counts: () => counted(this.#addresses),
    };
  }

  async stop(): Promise<void> {
    await Promise.all(this.#members.map(kill));
    await rm(this.#dir, { recursive: true, force: true });
  }
}

async function kill({ child }: Member): Promise<void> {
  if (child?.pid === undefined || child.exitCode !== null || child.signalCode !== null) return;
  const exited = once(child, 'exit');
  child.kill('SIGKILL');
  await exited;
}

/** Calls the JSON gateway until it succeeds: a member may be starting, and refuses changes of a cluster that is not whole for 5 s. */
async function post(
  address: string,
  path: string,
  request: object,
  beforeRetry: () => void = () => undefined,
): Promise<{ readonly header: { readonly member_id: string } }> {
  for (const until = performance.now() + restartMs; performance.now() < until; await sleep(50)) {
    const options = {
      method: 'POST',
      body: JSON.stringify(request),
      signal: AbortSignal.timeout(10_000),
    };
    const response = await fetch(`http://${address}/v3/${path}`, options).catch(() => undefined);
    if (response?.ok === true) return JSON.parse(await response.text());
    beforeRetry();
  }
  throw new Error(`etcd did not answer ${path} within ${restartMs} ms`);
}

function nameOf(index: number): string {
  return `etcd-${index + 1}`;
}

/** Waits until all members have a leader. Returns the leader's index. */
async function ready(addresses: readonly string[]): Promise<number> {
  const until = performance.now() + readyMs;
  while (performance.now() < until) {
    try {
      const texts = await Promise.all(addresses.map((address) => metricsText(address, 1)));
      const isWhole = texts.every((text) => /^etcd_server_has_leader 1$/m.test(text));
      const leader = texts.findIndex((text) => /^etcd_server_is_leader 1$/m.test(text));
      if (isWhole && leader >= 0) return leader;
    } catch {
      // A member doesn't listen yet.
    }
    await sleep(100);
  }
  throw new Error(`etcd had no leader within ${readyMs} ms`);
}

async function counted(addresses: readonly string[]): Promise<Counts> {
  const texts = await Promise.all(addresses.map((address) => metricsText(address)));
  return countsOf(
    texts,
    'grpc_server_handled_total',
    'grpc_code',
    /grpc_method="(Range|Put|Txn)".*grpc_service="etcdserverpb.KV"/,
  );
}

/** Ports that are free now. */
export async function freePorts(count: number): Promise<readonly number[]> {
  const servers = Array.from({ length: count }, () => createServer());
  await Promise.all(
    servers.map((server) => new Promise<void>((done) => server.listen(0, '127.0.0.1', done))),
  );
  const ports = servers.map((server) => {
    const address = server.address();
    return typeof address === 'object' && address !== null ? address.port : 0;
  });
  await Promise.all(servers.map((server) => new Promise((done) => server.close(done))));
  return ports;
}
