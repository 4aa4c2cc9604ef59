import { join } from 'node:path';
import t from 'tap';
import { secureLines } from '../../src/cmd/demo/demo.js';
import { addDemoUsers } from '../../src/cmd/demo/tls.js';
import { main } from '../../tools/lab/processes/cluster.js';
import { runProgram } from '../support/commands.js';
import { startLab } from '../support/labs.js';
import { needs, programPath } from '../support/programs.js';

/* `demo --secure`, used from a shell. */

const lab = await startLab(t, { servers: 1, args: ['--secure'] });
const { grpc, http } = lab.named('server-1');
const cwd = join(lab.dir, 'certs');
const tls = { ca: join(cwd, 'ca.crt'), cert: join(cwd, 'admin.crt'), key: join(cwd, 'admin.key') };
lab.tls = tls;

/** Resolves with both outputs. */
async function shell(script: string): Promise<string> {
  return (await runProgram(['sh', '-c', `exec 2>&1; ${script}`], { cwd })).stdout;
}

t.test('in the lines to copy the administrator writes, and the reader only reads', async (t) => {
  const place = { name: `${process.execPath} ${main}`, at: ` --endpoints ${grpc}`, http };
  const said = await shell(secureLines(place, tls, true).join('\n'));
  t.match(said, /^revision.*hello.*NOT_PERMITTED: user reader may not write.*healthy/s);
});

t.test('a later start finds the users, or finishes their setup', async (t) => {
  const { auth } = lab.client();
  await addDemoUsers(grpc, tls, 10_000);
  await auth.disable();
  await addDemoUsers(grpc, tls, 10_000);
  t.match(await auth.status(), { enabled: true, caller: 'admin', isRoot: true });
});

t.test('commands about the coordinators log in with --user', async (t) => {
  await lab.client().auth.addUser('ops', 'secret');
  const files = '--cacert ca.crt --cert reader.crt --key reader.key';
  const command = `${process.execPath} ${main} cluster transfer server-1 --endpoints ${grpc} ${files}`;
  const asOps = `echo secret | ${command} --user ops --password-file -`;
  t.match(await shell(asOps), /NOT_PERMITTED/);
  await lab.client().auth.grantRole('ops', 'root');
  t.match(await shell(asOps), /server-1 leads/);
  await lab.client().auth.removeUser('ops');
});

t.test(
  'etcdctl works with certificates, with --user, and with its verbs for users',
  needs('etcdctl'),
  async (t) => {
    const program = programPath('etcdctl');
    for (const [name, line, expected] of [
      ['admin', 'member list', /https:..127/],
      ['admin', 'endpoint health --cluster', /is healthy/],
      ['reader', 'get greeting', /hello/],
      ['reader', 'put greeting no', /permission denied/],
      ['admin', 'user add ann:secret', /created/],
      ['admin', 'role add app', /created/],
      ['admin', 'role grant-permission app --prefix readwrite app/', /updated/],
      ['admin', 'user grant-role ann app', /granted/],
      ['admin', 'user get ann --detail', /prefix app/],
      ['admin', 'user list', /^admin\nann\nreader\nroot/],
      ['reader', '--user ann:secret put app/1 one', /^OK/],
      ['reader', '--user ann:wrong get app/1', /authentication failed/],
      ['admin', 'role revoke-permission app --prefix app/', /revoked/],
      ['reader', '--user ann:secret get app/1', /permission denied/],
      ['admin', 'user delete ann', /deleted/],
      ['admin', 'role delete app', /deleted/],
      ['admin', 'auth disable', /Disabled/],
      ['admin', 'auth enable', /Enabled/],
    ] as const) {
      const files = `--cacert ca.crt --cert ${name}.crt --key ${name}.key`;
      const flags = `--endpoints https://${grpc} --dial-timeout 20s --command-timeout 20s ${files}`;
      t.match(await shell(`${program} ${flags} ${line}`), expected, `${name}: ${line}`);
    }
  },
);
