import { copyFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { freePorts } from '../../src/net/socket/free-ports.js';
import { filesOf } from '../../tools/lab/processes/command-lines.js';
import { startSecureServers } from '../../tools/lab/programs/secure-servers.js';
import { runSql, startPatroni, ttlSeconds } from '../support/patroni.js';
import { needs } from '../support/programs.js';

t.test(
  'the primary of Patroni takes every write while its only named server dies',
  needs('patroni', 'initdb', 'psql'),
  async (t) => {
    const lab = await startSecureServers();
    const dir = mkdtempSync(join(tmpdir(), 'keychaindb-patroni-'));
    const ports = await freePorts(2);
    const named = lab.named('server-1');
    const [cacert, cert, key] = (['ca', 'cert', 'key'] as const).map((name) => {
      copyFileSync(filesOf(lab, 'app')[name], join(dir, name));
      return join(dir, name);
    });
    const patroni = startPatroni(
      dir,
      { host: named.grpc, protocol: 'https', cacert, cert, key },
      ports,
    );
    t.teardown(async () => {
      await patroni.stop('SIGTERM');
      await lab.stop();
      rmSync(dir, { recursive: true, force: true });
    });
    const sql = (command: string): Promise<string> => runSql(dir, ports, command);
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
