import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { freeAddresses } from '../../../src/net/socket/free-ports.js';
import { Program } from '../programs/program.js';
import type { Pair, Tool } from './pair.js';

const manual = new URL('../../../../docs/moving-from-etcd.md', import.meta.url);

/** HAProxy before both stores, with the configuration and the procedure of the manual. */
export class Balancer {
  readonly address: string;
  readonly program: Program;
  readonly #pair: Pair;

  static async start(pair: Pair, haproxy: string): Promise<Balancer> {
    const [address = ''] = await freeAddresses(1);
    const balancer = new Balancer(pair, haproxy, address);
    // HAProxy takes a server for healthy until its first check.
    await balancer.program.until(
      'the first checks',
      async () => !(await balancer.#command('show stat')).includes('INI'),
    );
    return balancer;
  }

  private constructor(pair: Pair, haproxy: string, address: string) {
    const { ours, etcd } = pair;
    const servers = [etcd, ours].flatMap((lab) =>
      lab.processes.map(
        ({ grpc }, at) =>
          `  server ${lab.product}${at + 1} ${grpc} port ${pair.healthPorts.get(grpc)}\n`,
      ),
    );
    const config = (/```haproxy\n([^`]*)/.exec(readFileSync(manual, 'utf8'))?.[1] ?? '')
      .replace('/run/haproxy.sock', join(ours.dir, 'haproxy.sock'))
      .replace(/bind .*/, `bind ${address}`)
      .replace(/( {2}server .*\n)+/, servers.join(''));
    const file = join(ours.dir, 'haproxy.cfg');
    writeFileSync(file, config);
    this.#pair = pair;
    this.address = address;
    this.program = new Program([haproxy, '-n', '1000', '-f', file], join(ours.dir, 'haproxy.log'));
  }

  /** @param work runs before the first switch, and after each */
  async moveThereAndBack(work: () => Promise<void>): Promise<void> {
    const pair = this.#pair;
    const commands = readFileSync(manual, 'utf8').matchAll(/^\$ keychaindb move ([\w -]*\w)/gm);
    const next = (): Tool => pair.move(...(commands.next().value?.[1]?.split(' ') ?? []));
    await pair.restore();
    const follower = await next().says(/copying from etcd/);
    await work();
    await next().exitsWith(0);
    assert.match(await next().exitsWith(0), /KeychainDB takes the writes/);
    await this.#toEtcd('disable server', 'shutdown sessions server');
    await next().says(/copying from KeychainDB/);
    await follower.kill('SIGINT');
    await work();
    assert.match(await next().exitsWith(0), /etcd takes the writes/);
    await this.#toEtcd('enable server');
    await work();
    await pair.move('status').exitsWith(0);
  }

  #toEtcd(...commands: readonly string[]): Promise<string> {
    const lines = this.#pair.etcd.ids.flatMap((_, at) =>
      commands.map((command) => `${command} store/etcd${at + 1}`),
    );
    return this.#command(lines.join(';'));
  }

  #command(line: string): Promise<string> {
    const socket = connect(join(this.#pair.ours.dir, 'haproxy.sock'));
    socket.write(`${line}\n`);
    return text(socket);
  }
}
