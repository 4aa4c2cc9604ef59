import { readFileSync } from 'node:fs';
import { copyFile, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import type { ClientTls, KeychainClient } from '../../../../src/client/client.js';
import { Attacker, attacksOn } from '../../processes/attacks.js';
import type { Lab } from '../../processes/cluster.js';
import { filesOf, makeCerts, tlsFlags } from '../../processes/command-lines.js';
import type { Run } from '../run/run.js';

/** Milliseconds in which a process notices new files, and a little more. */
const noticeMs = 2_500;
const users = ['admin', 'app'];

/** Each holder has files of its own, as on a machine of its own. */
function machineOf(lab: Lab, holder: string): { readonly dir: string } {
  return { dir: join(lab.dir, 'tls', holder) };
}

/** Gives a holder its pair from the CA `signer`, and the CAs to trust. */
async function install(
  lab: Lab,
  holder: string,
  signer: string,
  trusted: readonly string[],
): Promise<void> {
  const { ca, cert, key } = filesOf(machineOf(lab, holder), holder);
  await mkdir(join(ca, '..'), { recursive: true });
  await copyFile(join(lab.dir, signer, `${holder}.key`), key);
  await copyFile(join(lab.dir, signer, `${holder}.crt`), cert);
  await writeFile(ca, trusted.map((name) => readFileSync(join(lab.dir, name, 'ca.crt'))).join(''));
}

async function restartAll(run: Run, ...more: readonly string[]): Promise<void> {
  const { lab } = run;
  for (const id of lab.ids) {
    const { members } = await lab.serving(lab.ids);
    const before = members.find((member) => member.id === id)?.incarnation ?? 0;
    await lab.kill(id, 'SIGTERM');
    lab.named(id).flags = [...tlsFlags(machineOf(lab, id), id), '--client-cert-auth', ...more];
    lab.start(id);
    await lab.until(`${id} is back`, (view) =>
      view.members.some((member) => member.id === id && member.incarnation > before),
    );
  }
  await run.chain();
}

/** From plain connections to TLS, then new certificates, then a new CA: one server after the other, as docs/security.md says. */
export async function changeTls(run: Run): Promise<void> {
  const { lab } = run;
  const holders = [...lab.ids.map((id) => `server/${id}`), 'operator/admin', 'client/app'];
  const sign = (signer: string, days: number): Promise<void> =>
    makeCerts(holders, { dir: join(lab.dir, signer), days });
  const rollOut = async (signer: string, trusted: readonly string[]): Promise<void> => {
    for (const holder of [...users, ...lab.ids]) {
      await install(lab, holder, signer, trusted);
      if (!users.includes(holder)) await pause(noticeMs);
    }
  };
  const clientWith = (tls: ClientTls): KeychainClient => {
    lab.tls = tls;
    const client = lab.client();
    lab.tls = filesOf(machineOf(lab, 'admin'), 'admin');
    return client;
  };
  const app = filesOf(machineOf(lab, 'app'), 'app');
  await sign('old', 10);
  for (const holder of [...users, ...lab.ids]) await install(lab, holder, 'old', ['old']);
  await run.step('TLS beside plain connections', () => restartAll(run, '--accept-plain'));
  const plain = run.clients.splice(0, Infinity, clientWith(app));
  // Requests under way end first.
  await pause(noticeMs);
  for (const client of plain) client.close();
  await run.step('TLS alone', () => restartAll(run));
  await sign('old', 20);
  await run.step('new certificates', () => rollOut('old', ['old']));
  await sign('new', 20);
  await run.step('a new CA beside the old one', () => rollOut('old', ['old', 'new']));
  await run.step('certificates of the new CA', () => rollOut('new', ['old', 'new']));
  await run.step('the new CA alone', () => rollOut('new', ['new']));
  await run.step('restarts, which end old connections', () => restartAll(run));
  const [cert, key] = ['app.crt', 'app.key'].map((file) => join(lab.dir, 'old', file));
  const outdated = clientWith({ ca: app.ca, cert, key });
  const refusal = await outdated.get('load/0').then(() => 'it is served', String);
  run.report.expect(refusal.includes('signed by another CA'), `a client of the old CA: ${refusal}`);
}

/**
 * Forged messages to every port between processes: from a stranger, a client, a proxy, and a node that speaks for another one.
 * A cluster without TLS must take some, which shows that the messages are well formed.
 */
export async function forge(run: Run): Promise<void> {
  const { lab } = run;
  const isSecure = lab.tls !== undefined;
  await makeCerts(['node/thief', 'proxy/gate'], { dir: join(lab.dir, 'certs'), days: 1 });
  const client = lab.client();
  await client.put('precious', 'gold');
  const view = await client.members();
  const attacks = attacksOn({ view, coordinator: { id: 's1', address: lab.peer('s1') } });
  let taken = 0;
  for (const name of isSecure ? ['stranger', 'app', 'thief', 'gate'] : ['stranger']) {
    const attacker = new Attacker(name === 'stranger' ? undefined : filesOf(lab, name));
    for (const attack of attacks.filter(({ isRelayed }) => name !== 'gate' || !isRelayed)) {
      const answer = await attacker.run(attack);
      if (answer === 'taken') taken += 1;
      run.say(`${name.padEnd(10)} ${attack.name.padEnd(38)} ${answer}`);
    }
    attacker.close();
  }
  run.report.expect(isSecure ? taken === 0 : taken > 0, `${taken} messages were taken`);
  if (!isSecure) return;
  run.report.expect((await client.members()).epoch === view.epoch, 'the chain has changed');
  run.report.expect((await client.get('precious')) !== undefined, 'a key is lost');
}
