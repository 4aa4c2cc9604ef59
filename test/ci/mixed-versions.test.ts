import t from 'tap';
import type { StatusReport } from '../../src/api/status/report.js';
import { pause, systemClock } from '../../src/base/clock.js';
import { nodeDefaults } from '../../src/base/settings.js';
import { timingDefault } from '../../src/base/timing.js';
import type { NodeFlags } from '../../src/cmd/flags/role-flags.js';
import { MemberState } from '../../src/gen/keychaindb/v1/coordinator.js';
import { runCommand } from '../support/commands.js';
import { startLab } from '../support/labs.js';

/* A node of another version beside a cluster of this one. */

const lab = await startLab(t, { nodes: 1 });
const coordinators = lab.of('coordinator');

/** Starts a node that claims to speak another version. */
async function startNode(id: string, protocol: { major: number; minor: number }): Promise<void> {
  const node = await lab.addRole('node', id, {});
  const { dataDir } = node;
  const flags: NodeFlags = {
    ...timingDefault,
    ...nodeDefaults,
    ...{ id, dataDir, listen: '127.0.0.1:0', http: '127.0.0.1:0', join: true },
    coordinators: coordinators.map(({ grpc }) => grpc),
    ...{ otlpProtocol: 'http', traceContent: 0 },
    ...{ slow: 1_000, logLevel: 'info', objectCacheBytes: 0 },
    ...{ slowMemberMs: 0, spare: false, tlsMinVersion: 'TLS1.3' },
  };
  const script = `import { runNode } from ${JSON.stringify(new URL('../../src/cmd/roles.js', import.meta.url).href)};
    await runNode(${JSON.stringify(flags)}, ${JSON.stringify(protocol)});
    process.exit();`;
  node.argv = [process.execPath, '--input-type=module', '--eval', script];
  lab.start(id);
}

async function statusNow(): Promise<{ readonly code: number; readonly report: StatusReport }> {
  const { code, stdout } = await runCommand([
    'status',
    '-o',
    'json',
    '--endpoints',
    lab.peer('proxy-1'),
  ]);
  return { code, report: JSON.parse(stdout) };
}

const refusalsIn = (log: string): number => log.match(/"VERSION_UNKNOWN"/g)?.length ?? 0;

t.test('a node of a newer minor version joins, serves, and leaves', async (t) => {
  await startNode('newer', { major: 1, minor: 8 });
  await lab.until('both serve', ({ members }) => {
    const serving = members.filter(({ state }) => state === MemberState.SERVING);
    return serving.length === 2;
  });
  const client = lab.client();
  await client.put('greeting', 'hello');
  const found = await client.get('greeting', { node: 'newer' });
  t.equal(Buffer.from(found?.value ?? []).toString(), 'hello');
  await lab.kill('newer', 'SIGTERM');
  await lab.serving(['node-1']);
});

t.test('a node of another major version is refused, and status says so', async (t) => {
  const before = (await statusNow()).report.epoch;
  await startNode('next', { major: 2, minor: 0 });
  let now = await statusNow();
  while (!now.report.problems.some(({ kind }) => kind === 'version-unknown')) {
    now = await statusNow();
  }
  t.equal(now.code, 6);
  t.match(
    now.report.problems.filter(({ kind }) => kind === 'version-unknown'),
    [
      {
        id: 'node next',
        message:
          /^node next speaks protocol 2\.0, coordinator \S+ speaks 1\.\d+: they exchange nothing$/,
        command: /^upgrade coordinator \S+, or start node next with the program/,
      },
    ],
  );
  t.equal(now.report.epoch, before, 'the chain is as it was');
  const found = await lab.client().get('greeting');
  t.equal(Buffer.from(found?.value ?? []).toString(), 'hello');
  const logs = (): readonly number[] => coordinators.map(({ id }) => refusalsIn(lab.log(id)));
  // Each coordinator hears from the node many times a second.
  while (logs().includes(0) || refusalsIn(lab.log('next')) < coordinators.length)
    await pause(systemClock, 50);
  await pause(systemClock, 5 * timingDefault.heartbeatMs);
  t.same(logs(), [1, 1, 1], 'each coordinator says it once');
  t.equal(refusalsIn(lab.log('next')), coordinators.length, 'so does the node, of each');
  const metrics = await (await fetch(`http://${coordinators[0]?.http}/metrics`)).text();
  t.match(metrics, /^keychaindb_peers_refused\{[^}]*\} 1$/m);
  await lab.kill('next', 'SIGTERM');

  await startNode('next', { major: 1, minor: 6 });
  await lab.client().removeMember('newer');
  await lab.serving(['node-1', 'next']);
  while (now.code !== 0) now = await statusNow();
  t.same(now.report.problems, [], 'with its former program, as status advises, all is well');
  await lab.kill('next', 'SIGTERM');
});

t.test(
  'a node of a release before the previous one is refused, and both name the remedy',
  async (t) => {
    await startNode('old', { major: 1, minor: 5 });
    const remedy = /a rolling upgrade starts from release 0\.7\.0: install that on node old/;
    const { problems } = await lab.status('proxy-1', (report) =>
      report.problems.some(({ id }) => id === 'node old'),
    );
    t.match(
      problems.find(({ id }) => id === 'node old'),
      { kind: 'version-unknown', command: remedy },
    );
    t.match(await lab.logs('old', remedy), 'VERSION_UNKNOWN');
    const { members, others } = await lab.client().members();
    t.notOk([...members, ...others].some(({ id }) => id === 'old'));
  },
);
