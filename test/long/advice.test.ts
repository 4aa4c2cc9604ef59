import { execSync } from 'node:child_process';
import { rm } from 'node:fs/promises';
import t from 'tap';
import type { Problem } from '../../src/proxy/problems.js';
import type { StatusReport } from '../../src/proxy/status.js';
import { Lab, main } from '../../tools/lab/processes/cluster.js';
import { startLogged } from '../../tools/lab/processes/faults.js';

/* The steps that `status` offers for a dead server, followed as they are printed. */

t.setTimeout(300_000);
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
