import { spawn } from 'node:child_process';
import { createServer } from 'node:net';
import t from 'tap';
import { statusReport } from '../../src/api/status/report.js';
import { noBytes } from '../../src/base/bytes.js';
import { isSo } from '../../src/cmd/verbs/status.js';
import {
  ClusterStatusResponse,
  MemberState,
  NodeStatus,
} from '../../src/gen/keychaindb/v1/coordinator.js';
import { main } from '../../tools/lab/processes/cluster.js';
import { memberOf, viewOf } from '../support/views.js';

t.test('a chain serves once a serving node is heard, not because it served before', async (t) => {
  const view = { ...viewOf(7, []), members: [memberOf('a', MemberState.SERVING)] };
  const cluster = ClusterStatusResponse.decode(noBytes);
  const heard = {
    ...NodeStatus.decode(noBytes),
    id: 'a',
    incarnation: view.members[0]?.incarnation ?? 0,
  };
  const isServing = (nodes: readonly NodeStatus[]): boolean =>
    isSo(
      statusReport({ view, nodes, refused: [], strangers: [], evictions: [] }, cluster),
      'serving',
    );
  t.equal(isServing([]), false);
  t.equal(isServing([heard]), true);
});

t.test('status --watch looks again after a look that failed', async (t) => {
  const silent = createServer();
  await new Promise<void>((resolve) => silent.listen(0, '127.0.0.1', resolve));
  const address = silent.address();
  const port = typeof address === 'object' && address !== null ? address.port : 0;
  const args = ['status', '--watch', '--timeout', '100ms', '--endpoints', `127.0.0.1:${port}`];
  const child = spawn(process.execPath, [main, ...args], { stdio: ['ignore', 'ignore', 'pipe'] });
  t.teardown(() => {
    child.kill('SIGKILL');
    silent.close();
  });
  let failures = 0;
  for await (const chunk of child.stderr) {
    failures += String(chunk).split('did not answer').length - 1;
    if (failures >= 2) break;
  }
  t.equal(failures, 2);
});
