/*
 * Takes a cluster of three servers from plain connections to TLS, then replaces every certificate, then the CA, as docs/security.md says: one server after
 * the other, under a steady load. Prints the failed requests and the longest pause of each step. Exit code 1 if a request failed, or if the old CA still
 * counts at the end.
 * node dist/tools/lab/tls-changes.js [REQUESTS A SECOND]
 */
import { openSync } from 'node:fs';
import { appendFile, copyFile, mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { ClientTls, KeychainClient } from '../../src/client/client.js';
import { Lab } from './processes/cluster.js';
import { makeCerts } from './processes/command-lines.js';
import { Load } from './processes/load.js';

const perSecond = Number(process.argv[2] ?? 90);
/** Milliseconds in which a process notices new files, and a little more. */
const noticeMs = 2_500;

/** No process is killed here, so the calm times of a demo cost nothing. */
const calm = ['--detection-ms', '3000', '--read-lease-ms', '1000', '--election-ms', '1000'];
const lab = await Lab.start({ servers: 3, args: calm });
const ids = lab.processes.map(({ id }) => id);
/** Each holder has files of its own, as on a machine of its own. */
const folderOf = (holder: string): string => join(lab.dir, 'tls', holder);
const holders = [...ids.map((id) => `server/${id}`), 'operator/admin', 'client/app'];

function filesOf(holder: string): ClientTls & { readonly ca: string } {
  const dir = folderOf(holder);
  return { ca: join(dir, 'ca.crt'), cert: join(dir, 'own.crt'), key: join(dir, 'own.key') };
}

/** Gives a holder its pair from the folder of a CA. */
async function certify(holder: string, authority: string): Promise<void> {
  await mkdir(folderOf(holder), { recursive: true });
  for (const kind of ['key', 'crt']) {
    await copyFile(join(authority, `${holder}.${kind}`), join(folderOf(holder), `own.${kind}`));
  }
}

async function trust(holder: string, authorities: readonly string[]): Promise<void> {
  const { ca } = filesOf(holder);
  await writeFile(ca, '');
  for (const each of authorities) await appendFile(ca, await readFile(join(each, 'ca.crt')));
}

const flagsOf = (id: string): readonly string[] => {
  const { ca, cert = '', key = '' } = filesOf(id);
  return [
    ...['--cert-file', cert, '--key-file', key],
    ...['--trusted-ca-file', ca, '--client-cert-auth'],
  ];
};

async function restart(id: string, flags: readonly string[]): Promise<void> {
  const { members } = await lab.serving(ids);
  const before = members.find((member) => member.id === id)?.incarnation ?? 0;
  lab.signal(id, 'SIGTERM');
  await lab.gone(id);
  const server = lab.named(id);
  server.argv = [...server.argv.filter((word) => word !== '--accept-plain'), ...flags];
  lab.start(id, openSync(join(lab.dir, `${id}.new.log`), 'a'));
  await lab.until(`${id} is back`, (view) =>
    view.members.every((member) => member.id !== id || member.incarnation > before),
  );
  await lab.serving(ids);
}

async function noticed(): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, noticeMs));
}

const clients: KeychainClient[] = [lab.client()];
const load = new Load({
  clients,
  readsPerSecond: (perSecond * 2) / 3,
  writesPerSecond: perSecond / 3,
});

/** Prints what clients notice of a step. */
async function step(name: string, work: (id: string) => Promise<void>): Promise<void> {
  const failed = load.failures;
  load.restartGaps();
  const from = performance.now();
  for (const id of ids) await work(id);
  const { readGapMs, writeGapMs } = load.gaps;
  const seconds = ((performance.now() - from) / 1_000).toFixed(1);
  process.stdout.write(
    `${name.padEnd(40)} ${seconds} s, ${load.failures - failed} failed, longest pause ${Math.max(readGapMs, writeGapMs)} ms\n`,
  );
}

async function useTls(): Promise<void> {
  const former = clients.splice(0, clients.length);
  lab.tls = filesOf('app');
  clients.push(lab.client());
  lab.tls = filesOf('admin');
  // Requests under way end first.
  await noticed();
  for (const client of former) client.close();
}

try {
  const [first, second] = [join(lab.dir, 'first-ca'), join(lab.dir, 'second-ca')];
  const names = [...ids, 'admin', 'app'];
  await makeCerts(holders, { dir: first, days: 10 });
  for (const name of names) {
    await certify(name, first);
    await trust(name, [first]);
  }
  await load.prepare();
  load.start();
  await step('TLS beside plain connections', (id) =>
    restart(id, [...flagsOf(id), '--accept-plain']),
  );
  await useTls();
  await step('TLS alone', (id) => restart(id, []));
  await makeCerts(holders, { dir: first, days: 20 });
  await step('new certificates', async (id) => {
    await certify(id, first);
    await noticed();
  });
  await makeCerts(holders, { dir: second, days: 20 });
  for (const name of ['admin', 'app']) await trust(name, [first, second]);
  await step('a second CA beside the first', async (id) => {
    await trust(id, [first, second]);
    await noticed();
  });
  for (const name of ['admin', 'app']) await certify(name, second);
  await step('certificates of the second CA', async (id) => {
    await certify(id, second);
    await noticed();
  });
  for (const name of ['admin', 'app']) await trust(name, [second]);
  await step('the second CA alone', async (id) => {
    await trust(id, [second]);
    await noticed();
  });
  await step('restarts, which end old connections', (id) => restart(id, []));
  await certify('app', first);
  lab.tls = filesOf('app');
  const refusal = await lab
    .client()
    .get('load/0')
    .then(
      () => 'served: this is wrong',
      (error: unknown) => String(error),
    );
  process.stdout.write(`a client with a certificate of the first CA is told: ${refusal}\n`);
  await certify('app', second);
  const { reads, writes, failedReads, failedWrites, staleReads } = await load.stop();
  const failures = [...failedReads, ...failedWrites, ...staleReads];
  for (const failure of failures.slice(0, 20)) process.stdout.write(`  ${failure}\n`);
  process.stdout.write(`${reads + writes} requests answered, ${failures.length} failed\n`);
  const isRefused = refusal.includes('signed by another CA');
  process.exitCode = failures.length === 0 && isRefused ? 0 : 1;
} finally {
  await lab.stop();
}
