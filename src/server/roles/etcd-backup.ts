import type { EtcdCall } from '../../api/etcd/call.js';
import type { SaveBackup } from '../../api/etcd/maintenance.js';
import { chainAnswers } from '../../api/etcd/revision.js';
import type { Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { rangeRequestOf, watchStartOf } from '../../client/read-requests.js';
import { type CopiedCluster, copyState, readShareDefault } from '../../copy/backup/copy.js';
import { copyLocalState } from '../../copy/backup/local-copy.js';
import { EtcdTrailer, PartEncoder } from '../../copy/backup/snapshot-format.js';
import { watchedChanges } from '../../rpc/retry/watched-changes.js';
import type { Watching } from '../../rpc/retry/watches.js';

/** Milliseconds that the chain gets to answer, which outlasts a failover. */
const chainMs = 4_000;

/** Serves `etcdctl snapshot save` with the code of `keychaindb snapshot save`. */
export function etcdBackup(watches: Watching, clock: Clock): SaveBackup {
  return async (call, send) => {
    const parts = new PartEncoder();
    const trailer = new EtcdTrailer();
    let first: readonly Uint8Array[] = [parts.begin()];
    // Without a quorum the chain may not answer, and then a backup is needed most.
    const copy = (await chainAnswers(call.renewed(chainMs), chainMs)) ? copyState : copyLocalState;
    await copy({
      client: clusterOf(call, watches),
      clock,
      share: readShareDefault,
      // As in etcd, a server that is asked reads its own data: no value crosses the network twice.
      nodeIn: () => '',
      progress: () => undefined,
      write: (part) => {
        // The first line waits for the first part, so that a refused call sends no bytes.
        const bytes = Buffer.concat([...first, ...trailer.add(parts.encode(part))]);
        first = [];
        return send(bytes);
      },
    });
    return trailer.finish();
  };
}

/** Each operation has a deadline of its own, and the token of the caller. */
function clusterOf(call: EtcdCall, watches: Watching): CopiedCluster {
  return {
    range: (options = {}) => call.renewed(options.timeoutMs).run('range', rangeRequestOf(options)),
    watch: (options = {}) =>
      watchedChanges(watches, { ...watchStartOf(options), token: call.token }, options),
    members: async () => {
      const { view } = call.server;
      if (view === undefined) throw new KeychainError('NO_CHAIN', 'no chain is known yet');
      return view;
    },
    leases: { list: (options) => call.renewed(options?.timeoutMs).run('listLeases', {}) },
    auth: {
      save: (options) =>
        call
          .renewed(options?.timeoutMs)
          .run('getAuth', { local: options?.local ?? false, summary: false, save: true }),
    },
  };
}
