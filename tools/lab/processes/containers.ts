import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

/*
 * Containers without an engine: each has its own address, a user without rights, a read-only root, and the program's files where our
 * image has them. Node and the system's libraries are those of this machine. Needs bubblewrap, iproute2 and user namespaces.
 */

const root = fileURLToPath(new URL('../../../..', import.meta.url));
const ownNetwork = ['--user', '--map-root-user', '--net', '--mount'];
const ownProcesses = ['--unshare-user', '--unshare-pid', '--uid', '1000', '--gid', '1000'];
const runMsMax = 90_000;

export interface Command {
  readonly words: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** Folders of this machine, by their place in the container. */
  readonly volumes?: Readonly<Record<string, string>>;
  readonly readOnly?: Readonly<Record<string, string>>;
  readonly cwd?: string;
  /** The built checkout that the image is made of; by default this one. */
  readonly build?: string;
}

export interface Ended {
  readonly code: number | null;
  readonly output: string;
}

export interface Container {
  readonly exitCode: Promise<number>;
  /** Signals its first process, unless that has exited. */
  signal(name: NodeJS.Signals): Promise<void>;
}

function networkScript(hosts: number): string {
  const scripts = Array.from({ length: hosts }, (_, i) => hostScript(i + 1));
  return ['mount -t tmpfs none /run', 'ip link add hub up type bridge', ...scripts].join('\n');
}

export function addressOf(host: number): string {
  return `10.0.${host >> 8}.${host & 255}`;
}

function hostScript(i: number): string {
  return `ip netns add host${i}
    ip link add to${i} master hub up type veth peer name eth0 netns host${i}
    ip -n host${i} address add ${addressOf(i)}/16 dev eth0
    ip -n host${i} link set eth0 up
    ip -n host${i} link set lo up`;
}

/** Why this machine can't run containers; undefined: nothing is missing. */
export function whyNoContainers(): string | undefined {
  const container = `bwrap ${ownProcesses.join(' ')} --ro-bind / / --dev /dev --proc /proc true`;
  const trial = `${networkScript(1)}; nsenter --net=/run/netns/host1 ${container}`;
  if (spawnSync('unshare', [...ownNetwork, 'sh', '-ec', trial]).status === 0) return undefined;
  return 'containers need bubblewrap, iproute2 and user namespaces';
}

/** Hosts 1, 2, … with the addresses 10.0.0.1, 10.0.0.2, … in a network that nothing else reaches. */
export class Containers {
  /** Holds the namespaces until its input ends. */
  readonly #network: ChildProcess;
  readonly #dir: string;
  readonly #running = new Set<ChildProcess>();

  private constructor(network: ChildProcess, dir: string) {
    this.#network = network;
    this.#dir = dir;
  }

  /** The folder `dir` must exist. `names` has the names of the hosts, in order. */
  static async start(dir: string, names: readonly string[]): Promise<Containers> {
    const hosts = names.map((name, i) => `${addressOf(i + 1)} ${name}\n`);
    writeFileSync(join(dir, 'hosts'), `127.0.0.1 localhost\n${hosts.join('')}`);
    const script = `${networkScript(names.length)}; echo ready; exec cat`;
    const network = spawn('unshare', [...ownNetwork, 'sh', '-ec', script], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    const [first] = await Promise.race([once(network.stdout, 'data'), once(network, 'exit')]);
    if (!Buffer.isBuffer(first)) throw new Error('the network of the containers was not made');
    return new Containers(network, dir);
  }

  async addHost(host: number): Promise<void> {
    await promisify(execFile)('nsenter', [...this.#inside(), 'sh', '-ec', hostScript(host)]);
  }

  /** The file of a host's network namespace, for a container that another runtime starts. */
  networkOf(host: number): string {
    return `/proc/${this.#network.pid}/root/run/netns/host${host}`;
  }

  /** Its address goes silent. */
  async unplug(host: number): Promise<void> {
    await promisify(execFile)('nsenter', [...this.#inside(), 'ip', 'link', 'del', `to${host}`]);
  }

  /** Starts a program that goes on until `stop`. The program's output goes to the file HOST.log. */
  serve(host: number, command: Command): Container {
    const log = openSync(join(this.#dir, `${host}.log`), 'a');
    const words = this.#words(host, command, ['--as-pid-1', '--info-fd', '3']);
    const child = spawn('nsenter', words, { stdio: ['ignore', log, log, 'pipe'] });
    closeSync(log);
    const info = text(child.stdio[3] as Readable);
    this.#running.add(child);
    child.once('exit', () => this.#running.delete(child));
    return {
      exitCode: once(child, 'exit').then(([code]) => code ?? 137),
      signal: async (name) => {
        const [, pid] = /"child-pid": (\d+)/.exec(await info) ?? [];
        if (this.#running.has(child) && existsSync(`/proc/${pid}`)) process.kill(Number(pid), name);
      },
    };
  }

  /** Runs a program to its end. */
  run(host: number, command: Command): Promise<Ended> {
    return new Promise((resolve) => {
      const options = { timeout: runMsMax, maxBuffer: 2 ** 26 };
      const child = execFile('nsenter', this.#words(host, command), options, (_, out, err) =>
        resolve({ code: child.exitCode, output: out + err }),
      );
    });
  }

  logOf(host: number): string {
    return readFileSync(join(this.#dir, `${host}.log`), 'utf8');
  }

  async stop(): Promise<void> {
    const all = [...this.#running, this.#network];
    await Promise.all(all.map((child) => child.kill('SIGKILL') && once(child, 'exit')));
  }

  #inside(): readonly string[] {
    return [
      `--target=${this.#network.pid}`,
      '--user',
      '--mount',
      '--net',
      '--preserve-credentials',
    ];
  }

  #words(host: number, command: Command, flags: readonly string[] = []): readonly string[] {
    const { words, env, volumes, readOnly, cwd = '/', build = root } = command;
    const files = { ...imageFiles(build), '/etc/hosts': join(this.#dir, 'hosts'), ...readOnly };
    const path = `/opt/keychaindb/bin:${dirname(process.execPath)}:/usr/bin:/bin`;
    const mounts = (flag: string, all: Command['volumes'] = {}): readonly string[] =>
      Object.entries(all).flatMap(([place, source]) => [flag, source, place]);
    return [
      ...this.#inside(),
      ...['nsenter', `--net=/run/netns/host${host}`, 'bwrap', ...ownProcesses, ...flags],
      ...['--cap-drop', 'ALL', '--die-with-parent', '--clearenv'],
      ...Object.entries({ PATH: path, ...env }).flatMap((pair) => ['--setenv', ...pair]),
      ...[...mounts('--ro-bind', files), ...mounts('--bind', volumes)],
      ...['--symlink', '../dist/src/cmd/main.js', '/opt/keychaindb/bin/keychaindb'],
      ...['--dev', '/dev', '--proc', '/proc', '--remount-ro', '/', '--chdir', cwd, ...words],
    ];
  }
}

/** The files of the image, by their places. */
function imageFiles(build: string): Readonly<Record<string, string>> {
  const copied = ['package.json', 'node_modules', 'dist/program', 'dist/src', 'dist/tools/log'];
  const system = ['/usr', '/bin', '/lib', '/lib64', dirname(process.execPath)].filter(existsSync);
  return Object.fromEntries([
    ...system.map((place) => [place, place]),
    ...copied
      .filter((name) => build === root || existsSync(join(build, name)))
      .map((name) => [`/opt/keychaindb/${name}`, join(build, name)]),
  ]);
}
