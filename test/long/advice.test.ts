import { execSync } from 'node:child_process';
import { rename, rm } from 'node:fs/promises';
import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import type { Problem } from '../../src/proxy/problems.js';
import type { StatusReport } from '../../src/proxy/status.js';
import { Lab, main } from '../../tools/lab/processes/cluster.js';
import { startLogged } from '../../tools/lab/processes/faults.js';

/* The steps that `status` offers for dead servers, followed as they are printed. */

t.setTimeout(600_000);
const lab = await Lab.start({ servers: 4 });
t.teardown(() => lab.stop());

function shell(command: string): string {
  const program = `keychaindb() { '${process.execPath}' '${main}' "$@"; }`;
  return execSync(`${program}; ${command}`, { encoding: 'utf8' });
}

const endpoints = `--endpoints ${lab.named('server-1').grpc}`;
const untilHealthy = (): StatusReport =>
  JSON.parse(shell(`keychaindb wait --for healthy --timeout 60s -o json ${endpoints}`));

async function problemAfterDeathOf(id: string): Promise<Problem> {
  await lab.kill(id);
  await lab.serving(lab.processes.map((each) => each.id).filter((other) => other !== id));
  for (;;) {
    const { problems }: StatusReport = JSON.parse(
      shell(`keychaindb status -o json ${endpoints} || true`),
    );
    const [problem] = problems;
    if (problems.length === 1 && problem?.id === id) return problem;
    await setImmediate();
  }
}

t.test('a server that is started again serves', async (t) => {
  const { steps } = await problemAfterDeathOf('server-2');
  t.match(steps[0], { text: /^start server-2 again/, irreversible: false });
  startLogged(lab, 'server-2');
  t.equal(untilHealthy().servers.length, 4);
});

t.test('a server without its disk is replaced', async (t) => {
  const { steps } = await problemAfterDeathOf('server-2');
  const server = lab.named('server-2');
  await rm(server.dataDir, { recursive: true });
  server.argv = [...server.argv, ...(steps[1]?.command.split(' ').slice(2, -1) ?? [])];
  startLogged(lab, 'server-2');
  t.equal(untilHealthy().servers.length, 4);
});

t.test('a server is removed, though its coordinator has another id', async (t) => {
  const { steps } = await problemAfterDeathOf('server-2');
  shell(steps[2]?.command ?? 'false');
  t.same(
    untilHealthy()
      .servers.map(({ id }) => id)
      .sort(),
    ['server-1', 'server-3', 'server-4'],
  );
});

async function problemOf(kind: Problem['kind'], pattern = /./): Promise<Problem> {
  for (;;) {
    const { problems = [] }: Partial<StatusReport> = JSON.parse(
      shell(`keychaindb status -o json ${endpoints} || true`) || '{}',
    );
    const found = problems.find((each) => each.kind === kind && pattern.test(each.command));
    if (found !== undefined) return found;
    await setImmediate();
  }
}

t.test('a chain that is shorter than its length is accepted', async (t) => {
  shell(`keychaindb chain length 4 ${endpoints}`);
  shell((await problemOf('chain-short')).steps[1]?.command ?? 'false');
  t.equal(untilHealthy().servers.length, 3);
});

t.test('the survivor of a lost quorum founds a new group, and keeps the data', async (t) => {
  shell(`keychaindb put greeting hello ${endpoints}`);
  const lost = ['server-3', 'server-4'];
  await Promise.all(lost.map((id) => lab.kill(id)));
  const { steps } = await problemOf('no-leader', /cluster restore/);
  const { text = '', command = '' } = steps[1] ?? {};
  await lab.kill('server-1');
  const survivor = lab.named('server-1');
  const old = `${survivor.dataDir}-old`;
  await rename(`${survivor.dataDir}/coordinator`, old);
  shell(command.replace('OLD', old).replace('DIR', survivor.dataDir));
  const founders = /--initial-cluster (\S+),/.exec(text)?.[1] ?? '';
  survivor.argv = survivor.argv.map((word, at, all) =>
    all[at - 1] === '--initial-cluster' ? founders : word,
  );
  startLogged(lab, 'server-1');
  for (const id of lost) {
    const replace = (await problemOf('node-silent', new RegExp(`--replace ${id}`))).steps[1];
    const server = lab.named(id);
    await rm(server.dataDir, { recursive: true });
    server.argv = [...server.argv, ...(replace?.command.split(' ').slice(2, -1) ?? [])];
    startLogged(lab, id);
  }
  t.equal(untilHealthy().servers.length, 3);
  t.match(shell(`keychaindb get greeting ${endpoints}`), 'hello');
});
