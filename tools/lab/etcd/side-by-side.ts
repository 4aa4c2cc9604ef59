import type { Lab, LabOptions } from '../processes/cluster.js';
import { Etcd } from './etcd.js';
import { KeychainDB } from './keychaindb.js';
import { EtcdProcess } from './process.js';
import { historyMax } from './steps.js';
import type { System } from './system.js';

/**
 * Nodes make a base whenever half as many entries are new, so that old states are read from bases, too. At least a third of the
 * entries raise the revision. So history is shorter than the log, and the head has no reason to compact more than the steps ask for.
 */
const logEntriesMax = 2 * 3 * historyMax;

/** The cluster of ours that takes the steps. */
export function besideEtcd(servers: number): LabOptions {
  // etcd's default. With ours, a run of more than 5 s gets periodic notifications that etcd does not send.
  const env = { KEYCHAINDB_WATCH_PROGRESS_NOTIFY_INTERVAL: '10m' };
  return { servers, args: ['--log-entries-max', `${logEntriesMax}`], env };
}

/** Starts etcd beside a new cluster of ours, and ends both after the work. */
export async function withEtcd<T>(
  lab: Lab,
  work: (systems: { readonly ours: System; readonly theirs: System }) => Promise<T>,
): Promise<T> {
  try {
    const etcd = await EtcdProcess.start();
    try {
      const nodes = lab.of('node').map(({ id }) => id);
      const ours = new KeychainDB(lab.client({ timeoutMs: 30_000 }), nodes);
      return await work({ ours, theirs: new Etcd(etcd.gateway) });
    } finally {
      await etcd.stop();
    }
  } finally {
    await lab.stop();
  }
}
