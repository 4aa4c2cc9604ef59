/* A1: a node of 0.5.0 passes authors on, and keeps them in its log, although it knows nothing of them. */
import t from 'tap';
import { authorText } from '../../src/base/author-text.js';
import { main } from '../../tools/lab/processes/cluster.js';
import { clientFor } from '../support/labs.js';
import { OldCluster, timeoutMs } from '../support/old-cluster.js';
import { mainOf, needsHistory } from '../support/release-builds.js';

t.test('a chain with 0.5.0 in its middle keeps authors', needsHistory, async (t) => {
  const cluster = await OldCluster.start(t, '0.5.0', []);
  const { lab } = cluster;
  await cluster.secure();
  // A restarted server joins at the tail.
  const [head = '', middle = '', tail = ''] = cluster.nodes;
  await cluster.restart([head], main, 'SIGTERM');
  await cluster.restart([middle], mainOf('0.5.0'), 'SIGTERM');
  await cluster.restart([tail], main, 'SIGTERM');
  const { members } = await lab.serving(cluster.nodes, timeoutMs);
  t.same(
    members.map(({ id }) => id),
    [head, middle, tail],
  );

  const at = (id: string) =>
    clientFor(t, { endpoints: [lab.named(id).grpc], user: 'root', password: 'secret', timeoutMs });
  for (const id of [head, middle]) await at(id).put('key', id);
  const authorsAt = async (node: string): Promise<readonly string[]> => {
    const { versions } = await at(head).history('key', { withAuthor: true, node });
    return versions.map(({ author }) => authorText(author));
  };
  const wanted = ['root via 127.0.0.1', 'root at 127.0.0.1'];
  t.same(await authorsAt(tail), wanted, 'the old proxy states no address');
  t.same(await authorsAt(middle), ['-', '-'], 'the old node shows none');
  await cluster.restart([middle], main, 'SIGTERM');
  t.same(await authorsAt(middle), wanted, 'until it is upgraded');
});
