import { systemClock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import { Progress } from '../../base/progress.js';
import { say } from '../../base/terminal-text.js';
import type { KeychainClient } from '../../client/client.js';
import { copyToEtcd } from '../../copy/move/copy-to-etcd.js';
import { RemoteEtcd } from '../../copy/move/etcd-store.js';
import { follow } from '../../copy/move/follow.js';
import { ownStoreOf } from '../../copy/move/own-store.js';
import { type MoveStatus, moveStatus } from '../../copy/move/status.js';
import type { MoveOptions } from '../../copy/move/stores.js';
import { openWithoutEtcd, switchToEtcd, switchToKeychainDB } from '../../copy/move/switch.js';
import { type Exit, type FlagsOf, group } from '../flags/command.js';
import { hostPorts } from '../flags/parsers.js';
import { print, table } from '../terminal/output.js';
import { stopSignal } from '../terminal/process.js';
import { tuneV8 } from '../v8/tuning.js';
import { clientCommand } from './client-command.js';
import { etcdAddressOf, etcdLoginFlags } from './etcd-login.js';

/* `keychaindb move …`: from etcd and back, with the same revisions (docs/moving-from-etcd.md). */

const etcdFlags = {
  '--etcd <host:port,…>': {
    help: 'Connect to these members of etcd. Do not name their load balancer.',
    parse: hostPorts,
    required: true,
  },
  ...etcdLoginFlags,
} as const;

/** Outlasts an election in etcd. */
const retryForMs = 10_000;

async function withStores(
  client: KeychainClient,
  flags: FlagsOf<typeof etcdFlags>,
  work: (options: MoveOptions) => Exit,
): Promise<number> {
  const etcd = new RemoteEtcd({
    ...(await etcdAddressOf(flags.etcd, '--etcd', flags)),
    retryForMs,
  });
  const signal = stopSignal();
  let shown: { readonly unit: string; readonly bar: Progress } | undefined;
  const progress: MoveOptions['progress'] = (unit, count, total) => {
    if (shown?.unit !== unit || count === 0) {
      shown?.bar.clear();
      shown = { unit, bar: new Progress({ unit, from: count }) };
    }
    shown.bar.at(count, total);
    if (count === total) shown.bar.clear();
  };
  try {
    const ours = ownStoreOf(client);
    return (await work({ ours, etcd, clock: systemClock, signal, say, progress })) ?? exitCodes.ok;
  } catch (thrown) {
    if (!signal.aborted || thrown !== signal.reason) throw thrown;
    return exitCodes.interrupted;
  } finally {
    etcd.close();
  }
}

const followVerb = clientCommand('follow', {
  help: 'Copy each revision from the store that takes the writes to the other one, until interrupted.',
  examples: ['move follow --etcd 10.0.0.1:2379'],
  flags: {
    ...etcdFlags,
    '--etcd-is-closed': {
      help: 'After a switch, confirm that no client can reach etcd: lift its fence, and copy to it.',
      variable: false,
    },
  },
  run: (client, _, flags) => {
    tuneV8('server');
    return withStores(client, flags, (options) => follow(options, flags.etcdIsClosed === true));
  },
});

const statusVerb = clientCommand('status', {
  help: 'Show which store takes the writes and the lag, and compare all keys.',
  examples: ['move status --etcd 10.0.0.1:2379'],
  flags: etcdFlags,
  run: (client, _, flags) =>
    withStores(client, flags, async (options) => {
      const status = await moveStatus(options);
      print(flags.output === 'json' ? JSON.stringify(status) : statusTable(status));
      if (status.active === 'keychaindb' && !status.etcdFenced)
        say('etcd is not fenced: no client may reach it');
      for (const problem of status.problems) say(problem);
      return status.problems.length === 0 ? exitCodes.ok : exitCodes.unhealthy;
    }),
});

function statusTable({
  active,
  etcdFenced,
  etcdRevision,
  keychaindbRevision,
  lagMs,
  equalKeys,
}: MoveStatus): string {
  const cells = {
    'WRITES GO TO': active,
    'ETCD FENCED': etcdFenced ? 'yes' : 'no',
    'ETCD REVISION': etcdRevision,
    'KEYCHAINDB REVISION': keychaindbRevision,
    LAG: lagMs === null ? '-' : `${lagMs} ms`,
    'EQUAL KEYS': `${equalKeys ?? '-'}`,
  };
  return table(Object.keys(cells), [Object.values(cells)]);
}

const switchFlags = {
  ...etcdFlags,
  '--to <store>': {
    help: 'Let this store take the writes.',
    choices: ['keychaindb', 'etcd'],
    required: true,
    variable: false,
  },
  '--copy': {
    help: 'With --to etcd: stop all writes, and copy the keys into an empty etcd, with new revisions.',
    variable: false,
  },
  '--etcd-is-lost': {
    help: 'With --to keychaindb: etcd will never run again; its writes that were not copied are lost.',
    variable: false,
  },
} as const;

/** Each way to switch, and what the operator has to know after it. */
function wayOf({ to, copy, etcdIsLost }: FlagsOf<typeof switchFlags>) {
  if (to === 'etcd' ? etcdIsLost : copy)
    throw new KeychainError(
      'BAD_REQUEST',
      '--copy needs --to etcd, and --etcd-is-lost needs --to keychaindb',
    );
  if (copy)
    return {
      run: copyToEtcd,
      next: 'the keys have new revisions: restart the clients with the endpoints of etcd',
    };
  if (etcdIsLost) return { run: openWithoutEtcd, next: 'etcd is not fenced: never start it again' };
  if (to === 'etcd')
    return { run: switchToEtcd, next: 'KeychainDB is a standby: open etcd to its clients now' };
  const next =
    'close etcd to its clients now: even with its fence it answers reads and keepalives. The fence is the alarm CORRUPT: alerts will fire; do not disarm it';
  return { run: switchToKeychainDB, next };
}

const switchVerb = clientCommand('switch', {
  help: 'Fence the store that takes the writes, and open the other one; a second run finishes an interrupted one.',
  examples: ['move switch --etcd 10.0.0.1:2379 --to keychaindb'],
  flags: switchFlags,
  run: (client, _, flags) =>
    withStores(client, flags, async (options) => {
      const { run, next } = wayOf(flags);
      const { revision, pauseMs } = await run(options);
      const paused = pauseMs === undefined ? null : Math.round(pauseMs);
      if (flags.output === 'json')
        print(JSON.stringify({ active: flags.to, revision: `${revision}`, pauseMs: paused }));
      const name = flags.to === 'etcd' ? 'etcd' : 'KeychainDB';
      say(
        `${name} takes the writes after revision ${revision}${paused === null ? '' : `; the switch took ${paused} ms`}`,
      );
      say(next);
    }),
});

export const move = group('move', 'Move from etcd with the same revisions, and back.', [
  followVerb,
  statusVerb,
  switchVerb,
]);
