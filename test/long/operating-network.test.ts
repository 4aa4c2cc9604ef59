import { execFileSync, spawnSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { Operated } from '../support/operated.js';

/* Addresses and names that come and go. The test runs itself in namespaces, where it has its own addresses, hosts and name server. */

const timeout = 600_000;
const unshare = ['--map-root-user', '--net', '--mount'];
t.setTimeout(timeout);
if (process.argv.includes('inside')) await inside();
else {
  const skip =
    spawnSync('unshare', [...unshare, 'ip', 'link']).status !== 0 && 'needs user namespaces and ip';
  const self = [process.execPath, fileURLToPath(import.meta.url), 'inside'];
  t.spawn('unshare', [...unshare, ...self], { skip, timeout }, 'in a network of its own');
}

/** Servers that know each other by name. The name server never answers. */
async function namedServers() {
  execFileSync('ip', ['link', 'set', 'lo', 'up']);
  const nameServer = createSocket('udp4').bind(53, '127.0.0.1').unref();
  await once(nameServer, 'listening');
  const lab = await Lab.plan({ flags: ['--insecure'] });
  const files = {
    hosts: '',
    'resolv.conf': 'nameserver 127.0.0.1\noptions timeout:4 attempts:1\n',
    'nsswitch.conf': 'hosts: files dns\n',
  };
  for (const [name, text] of Object.entries(files)) {
    writeFileSync(join(lab.dir, name), text);
    execFileSync('mount', ['--no-mtab', '--bind', join(lab.dir, name), `/etc/${name}`]);
  }
  for (const id of lab.ids) await lab.addServer(id, { peer: `${id}.test:7100` });
  const ipOf = (id: string): string => `192.0.2.${id.slice(1)}`;
  return {
    lab,
    resolve: (...ids: string[]) =>
      writeFileSync(join(lab.dir, 'hosts'), ids.map((id) => `${ipOf(id)} ${id}.test\n`).join('')),
    assign: (id: string) => execFileSync('ip', ['address', 'add', `${ipOf(id)}/32`, 'dev', 'lo']),
  };
}

async function inside(): Promise<void> {
  const { lab, resolve, assign } = await namedServers();
  const cluster = new Operated(t, lab);
  const three = lab.ids;

  t.test('at boot one server lacks its address, and another its name', { timeout }, async (t) => {
    resolve('s1', 's2');
    for (const id of ['s1', 's3']) assign(id);
    for (const id of three) lab.start(id);
    await lab.logs('s2', /s2.test is no address of this machine yet/);
    await lab.logs('s3', /s3.test does not resolve yet/);
    assign('s2');
    resolve(...three);
    await cluster.isHealthy(t, three);
  });

  t.test('two servers restart while the name of the third times out', { timeout }, async (t) => {
    await lab.killAll();
    resolve('s1', 's2');
    await lab.launch('s1', 's2');
    await cluster.hasAllWrites(t, ['s1', 's2']);
  });

  t.test('a server of another cluster gets the address of a lost one', { timeout }, async (t) => {
    const other = await Lab.found({ ids: ['s3'], flags: ['--insecure'] });
    t.teardown(() => other.stop());
    await other.kill('s3');
    resolve(...three);
    await other.addServer('s3', {
      peer: lab.peer('s3'),
      group: [`--cluster=s3=${lab.peer('s3')}`],
    });
    await other.launch();
    await lab.logs('s1', /at s3.test:7100 belongs to cluster/);
    await lab.status('s1', ({ problems }) => problems.some(({ kind }) => kind === 'stranger'));
    await lab.kill('s2');
    await lab.launch('s2');
    await cluster.hasAllWrites(t, ['s1', 's2']);
    t.same((await other.client().range({})).entries, [], 'no write has reached the other cluster');
    await other.kill('s3');
    lab.start('s3');
    await cluster.isHealthy(t, three);
  });
}
