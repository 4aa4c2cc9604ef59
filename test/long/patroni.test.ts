import { execFile, execFileSync } from 'node:child_process';
import { copyFileSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import t from 'tap';
import { freePorts } from '../../src/net/socket/free-ports.js';
import { filesOf, type TlsFiles } from '../../tools/lab/processes/command-lines.js';
import { Program } from '../../tools/lab/programs/program.js';
import { startSecureServers } from '../../tools/lab/programs/secure-servers.js';
import { needs, programPath } from '../support/programs.js';

/** PostgreSQL refuses to run as root. */
const user = process.getuid?.() === 0 ? 'postgres' : undefined;
/** The shortest that Patroni allows. A primary that cannot renew its key demotes itself before this time is over. */
const ttlSeconds = 20;

/** Starts Patroni with the address of one server. */
function startPatroni(dir: string, host: string, tls: TlsFiles, ports: readonly number[]): Program {
  const [database, api] = ports.map((port) => `127.0.0.1:${port}`);
  const [cacert, cert, key] = (['ca', 'cert', 'key'] as const).map((name) => {
    copyFileSync(tls[name], join(dir, name));
    return join(dir, name);
  });
  const config = {
    scope: 'shop',
    name: 'primary',
    etcd3: { host, protocol: 'https', cacert, cert, key },
    restapi: { listen: api, connect_address: api },
    watchdog: { mode: 'off' },
    bootstrap: { dcs: { ttl: ttlSeconds, loop_wait: 2, retry_timeout: 9 }, initdb: ['no-sync'] },
    postgresql: {
      listen: database,
      connect_address: database,
      data_dir: join(dir, 'data'),
      bin_dir: dirname(realpathSync(programPath('initdb'))),
      pgpass: join(dir, 'pgpass'),
      authentication: { superuser: { username: 'postgres' }, replication: { username: 'copy' } },
      parameters: { unix_socket_directories: dir, fsync: 'off' },
    },
  };
  const file = join(dir, 'patroni.yaml');
  writeFileSync(file, JSON.stringify(config));
  if (user !== undefined) execFileSync('chown', ['-R', user, dir]);
  return new Program([programPath('patroni'), file], join(dir, 'patroni.log'), user);
}

t.test(
  'the primary of Patroni takes every write while its only named server dies',
  needs('patroni', 'initdb', 'psql'),
  async (t) => {
    const lab = await startSecureServers();
    const dir = mkdtempSync(join(tmpdir(), 'keychaindb-patroni-'));
    const ports = await freePorts(2);
    const named = lab.named('server-1');
    const patroni = startPatroni(dir, named.grpc, filesOf(lab, 'app'), ports);
    t.teardown(async () => {
      await patroni.stop('SIGTERM');
      await lab.stop();
      rmSync(dir, { recursive: true, force: true });
    });
    const sql = async (command: string): Promise<string> => {
      const args = ['-h', dir, '-p', `${ports[0]}`, '-U', 'postgres', '-XAtc', command];
      return (await promisify(execFile)(programPath('psql'), args)).stdout.trim();
    };
    const renewals = (): number => patroni.log.split('the leader with the lock').length - 1;
    await patroni.until('a primary', async () => renewals() > 0);
    await sql('create table orders (id serial)');

    let writes = 0;
    const failures: string[] = [];
    /** Writes until Patroni has renewed its key for longer than the key would live by itself. */
    const outlive = (): Promise<void> => {
      const wanted = renewals() + ttlSeconds / 2 + 1;
      return patroni.until('more renewals', async () => {
        writes += 1;
        await sql('insert into orders default values').catch((error) => failures.push(`${error}`));
        return failures.length > 0 || renewals() >= wanted;
      });
    };
    await lab.kill(named.id);
    await outlive();

    // Patroni picks one of the listed servers at random, so the one in use dies, too.
    lab.start(named.id);
    await lab.serving(lab.processes.map(({ id }) => id));
    const inUse = [...patroni.log.matchAll(/Selected new etcd server https:\/\/(\S+)/g)].at(
      -1,
    )?.[1];
    const server = lab.processes.find(({ grpc }) => grpc === inUse);
    t.ok(server, `Patroni has learned of ${inUse}`);
    await lab.kill(server?.id ?? '');
    await outlive();

    t.same(failures, []);
    t.equal(await sql('select count(*) from orders'), `${writes}`);
    t.notMatch(patroni.log, /demot/i);
    t.equal(
      `${Buffer.from((await lab.client().get('/service/shop/leader'))?.value ?? '')}`,
      'primary',
    );
  },
);
