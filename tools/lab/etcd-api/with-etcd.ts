import { Lab } from '../processes/cluster.js';
import { etcdVersion } from '../processes/command-lines.js';
import { EtcdClient } from './client.js';
import { type Compared, compareApis } from './comparison.js';

/** Starts one member of etcd beside a new cluster of ours, compares them, and stops both. */
export async function compareWithEtcd(
  options: Readonly<Record<'seed' | 'steps' | 'servers', number>>,
): Promise<Compared> {
  const etcd = await Lab.plan({ product: 'etcd', count: 1 });
  const lab = await Lab.plan({
    count: options.servers,
    // A short log, so that old revisions are read from checkpoints, too. The requests compact before the head has to.
    flags: ['--log-entries-max=4800'],
    // etcd's default. With ours, a run of more than 5 s gets periodic notifications that etcd does not send.
    env: { KEYCHAINDB_WATCH_PROGRESS_NOTIFY_INTERVAL: '10m' },
  });
  const ours = new EtcdClient(lab.named('s1').grpc);
  const theirs = new EtcdClient(etcd.named('s1').grpc);
  try {
    await Promise.all([lab.launch(), etcd.launch()]);
    return await compareApis({ ...options, etcd: etcdVersion() }, { ours, theirs });
  } finally {
    ours.close();
    theirs.close();
    await Promise.all([lab.stop(), etcd.stop()]);
  }
}
