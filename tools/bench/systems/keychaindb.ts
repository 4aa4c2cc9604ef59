import { rm } from 'node:fs/promises';
import type { View } from '../../../src/client/client.js';
import { Lab, type LabOptions, type LabProcess, servingIds } from '../../lab/processes/cluster.js';
import { type Counts, countsOf, type Door, metricsText, restartMs, type System } from './system.js';

/** Our cluster, by default as a user gets it: three coordinators, three nodes, a proxy. */
export class Keychaindb implements System {
  readonly name = 'keychaindb';
  readonly lab: Lab;

  private constructor(lab: Lab) {
    this.lab = lab;
  }

  static async start(options: LabOptions = {}): Promise<Keychaindb> {
    return new Keychaindb(await Lab.start(options));
  }

  get processes(): readonly LabProcess[] {
    return this.lab.processes;
  }

  get proxy(): Door {
    const asked = this.lab.of('proxy');
    const http = asked.map((proxy) => proxy.http);
    return {
      name: 'keychaindb, proxy',
      protocol: 'keychaindb',
      grpc: asked.map(({ grpc }) => grpc),
      http,
      processes: this.processes,
      counts: () => proxyCounts(http),
    };
  }

  /** The server with the head of the chain: its writes need no hop, as those at the leader of etcd. */
  async head(): Promise<Door> {
    const { members } = await this.lab.serving(this.lab.of('node').map(({ id }) => id));
    const { grpc, http } = this.lab.named(members[0]?.id ?? '');
    return { ...this.proxy, name: 'keychaindb, head', grpc: [grpc], http: [http] };
  }

  /** Kills the tail, and resolves when it serves again. */
  async restart({ isEmpty }: { readonly isEmpty: boolean }): Promise<void> {
    const { lab } = this;
    const ids = lab.of('node').map(({ id }) => id);
    const { id = '', incarnation = 0 } = (await lab.serving(ids)).members.at(-1) ?? {};
    await lab.kill(id);
    if (isEmpty) {
      await rm(lab.named(id).dataDir, { recursive: true });
      lab.replaces(id);
    }
    lab.start(id);
    const isBack = (view: View): boolean =>
      servingIds(view).length === ids.length &&
      view.members.some((member) => member.id === id && member.incarnation !== incarnation);
    await lab.until(`${id} serves again`, isBack, restartMs);
  }

  stop(): Promise<void> {
    return this.lab.stop();
  }
}

/** A server counts a request twice: as a proxy, and as a node. */
export async function proxyCounts(addresses: readonly string[]): Promise<Counts> {
  const texts = await Promise.all(addresses.map((address) => metricsText(address)));
  const only = /(?=.*role="proxy").*verb="(get|put|range|txn)"/;
  return countsOf(texts, 'keychaindb_requests_total', 'code', only);
}
