import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

const run = promisify(execFile);
const bits = 24;
/** Subnets are used in turn, since a client may keep idle connections to a closed one. */
let nextSubnet = process.pid;
/** The place of this process and its clients: outside of the namespaces, at the bridge. */
export const outside = 'outside';

/** A sender and a receiver. */
export type Pair = readonly [from: string, to: string];

/** By default all. */
export interface Packets {
  readonly percent?: number;
  readonly aboveBytes?: number;
}

interface Place {
  readonly id: string;
  readonly address: string;
  readonly mac: string;
  /** Options of `ip` that name the namespace; empty outside. */
  readonly at: readonly string[];
  readonly device: string;
}

/**
 * Network namespaces on one bridge of this machine, one for each process. Traffic from one to another can be cut
 * without a sign, each direction by itself: the neighbour entry of the sender then names a MAC address that no device
 * has.
 */
export class Network {
  readonly #prefix: string;
  readonly #places: Place[];
  /** The ports whose rate is limited. */
  readonly #limited = new Set<string>();

  private constructor(prefix: string, places: Place[]) {
    this.#prefix = prefix;
    this.#places = places;
  }

  /** The reason why this machine can't have such a network; undefined if it can. */
  static async obstacle(): Promise<string | undefined> {
    if (process.getuid?.() !== 0) return 'network namespaces need root';
    const name = `chaos-probe-${process.pid}`;
    try {
      await ip('netns', 'add', name);
      await ip('-n', name, 'link', 'add', 'probe', 'type', 'bridge');
      await ip('-n', name, 'link', 'add', 'one', 'type', 'veth', 'peer', 'name', 'two');
      return undefined;
    } catch (error) {
      return `network namespaces: ${error instanceof Error ? error.message.trim() : String(error)}`;
    } finally {
      await ip('netns', 'del', name).catch(() => undefined);
    }
  }

  static async open(ids: readonly string[]): Promise<Network> {
    const { prefix, subnet } = await claimBridge();
    const bridge: Place = {
      id: outside,
      address: `${subnet}.254`,
      mac: mac(254),
      at: [],
      device: prefix,
    };
    const network = new Network(prefix, [bridge]);
    try {
      await network.#raiseBridge(bridge);
      for (const id of ids) await network.#add(id);
    } catch (error) {
      await network.close();
      throw error;
    }
    return network;
  }

  address(id: string): string {
    return this.#place(id).address;
  }

  /** Gives this process a further address at the bridge, and returns it. */
  async addOutside(host: number): Promise<string> {
    const address = this.addressAt(host);
    await ip('addr', 'add', `${address}/${bits}`, 'dev', this.#prefix);
    return address;
  }

  /** Replaces a further address of a process. All places forget which device has which address. */
  async exchange(id: string, old: string | undefined, address: string): Promise<void> {
    const { at, device } = this.#place(id);
    if (old !== undefined) await ip(...at, 'addr', 'del', `${old}/${bits}`, 'dev', device);
    await ip(...at, 'addr', 'add', `${address}/${bits}`, 'dev', device);
    for (const place of this.#places) await ip(...place.at, 'neigh', 'flush', 'dev', place.device);
  }

  /** A command line that runs a command in the namespace of this process; the pid stays the same. */
  inside(id: string, argv: readonly string[]): readonly string[] {
    return ['ip', 'netns', 'exec', this.#namespace(id), ...argv];
  }

  /** Nothing that `from` sends reaches `to` any more. */
  cut(from: string, to: string): Promise<void> {
    return this.#pointAt(from, to, mac(255));
  }

  heal(from: string, to: string): Promise<void> {
    return this.#pointAt(from, to, this.#place(to).mac);
  }

  /** From now on exactly these packets are lost on arrival. It needs `nft`. */
  async drop(pairs: readonly Pair[], { percent, aboveBytes = 0 }: Packets = {}): Promise<void> {
    const share = percent === undefined ? '' : `numgen random mod 100 < ${percent}`;
    const load = ({ id }: Place): Promise<void> => {
      const rules = pairs
        .filter(([, to]) => to === id)
        .map(
          ([from]) => `ip saddr ${this.address(from)} meta length > ${aboveBytes} ${share} drop;`,
        );
      const chain = `chain in { type filter hook input priority 0; ${rules.join(' ')} }`;
      return ip(
        'netns',
        'exec',
        this.#namespace(id),
        'nft',
        `flush ruleset; table ip faults { ${chain}; }`,
      );
    };
    await Promise.all(this.#places.filter(({ id }) => id !== outside).map(load));
  }

  /** The bridge sends this process at most so much in a second. A small store then takes as long to copy as a large one. */
  async limit(id: string, megabits: number, { burstKiB = 128, queueMs = 30 } = {}): Promise<void> {
    const port = this.#port(this.#places.indexOf(this.#place(id)));
    const bucket = [
      'tbf',
      'rate',
      `${megabits}mbit`,
      'burst',
      `${burstKiB}k`,
      'latency',
      `${queueMs}ms`,
    ];
    await run('tc', ['qdisc', 'replace', 'dev', port, 'root', ...bucket]);
    this.#limited.add(port);
  }

  /** Lifts all limits. */
  async unlimit(): Promise<void> {
    for (const port of this.#limited) await run('tc', ['qdisc', 'del', 'dev', port, 'root']);
    this.#limited.clear();
  }

  async close(): Promise<void> {
    for (const [index, { id }] of this.#places.entries()) {
      if (id === outside) continue;
      // A namespace lives on as long as a process in it, so its cable is removed first.
      await ip('link', 'del', this.#port(index)).catch(() => undefined);
      await ip('netns', 'del', this.#namespace(id)).catch(() => undefined);
    }
    await ip('link', 'del', this.#prefix).catch(() => undefined);
  }

  async #raiseBridge({ address, device }: Place): Promise<void> {
    await ip('addr', 'add', `${address}/${bits}`, 'dev', device);
    await ip('link', 'set', device, 'up');
  }

  async #add(id: string): Promise<void> {
    const [index, namespace] = [this.#places.length, this.#namespace(id)];
    const [address, hardware] = [this.addressAt(index), mac(index)];
    const [at, device] = [['-n', namespace], 'eth0'];
    this.#places.push({ id, address, mac: hardware, at, device });
    const port = this.#port(index);
    await ip('netns', 'add', namespace);
    const peer = ['peer', 'name', device, 'address', hardware, 'netns', namespace];
    await ip('link', 'add', port, 'type', 'veth', ...peer);
    await ip('link', 'set', port, 'master', this.#prefix, 'up');
    await ip(...at, 'addr', 'add', `${address}/${bits}`, 'dev', device);
    await ip(...at, 'link', 'set', device, 'up');
    await ip(...at, 'link', 'set', 'lo', 'up');
  }

  async #pointAt(from: string, to: string, hardware: string): Promise<void> {
    const { at, device } = this.#place(from);
    const entry = [this.address(to), 'lladdr', hardware, 'dev', device, 'nud', 'permanent'];
    await ip(...at, 'neigh', 'replace', ...entry);
  }

  addressAt(host: number): string {
    return this.address(outside).replace(/\d+$/, String(host));
  }

  #place(id: string): Place {
    const found = this.#places.find((place) => place.id === id);
    if (found === undefined) throw new Error(`there is no place ${id}`);
    return found;
  }

  /** The end of the cable at the bridge. */
  #port(index: number): string {
    return `${this.#prefix}.${index}`;
  }

  #namespace(id: string): string {
    return `${this.#prefix}-${id}`;
  }
}

/** The name of a bridge is the lock on its subnet, so that many networks can exist at once. */
async function claimBridge(): Promise<{ readonly prefix: string; readonly subnet: string }> {
  for (let tries = 1; ; tries += 1) {
    const number = nextSubnet++ % 256;
    const prefix = `chaos${number}`;
    try {
      await ip('link', 'add', prefix, 'address', mac(254), 'type', 'bridge');
      return { prefix, subnet: `10.213.${number}` };
    } catch (error) {
      if (tries === 256) throw error;
    }
  }
}

async function ip(...args: readonly string[]): Promise<void> {
  await run('ip', args);
}

/** Locally administered addresses: no real device has them. */
function mac(last: number): string {
  return `02:00:00:00:00:${last.toString(16).padStart(2, '0')}`;
}
