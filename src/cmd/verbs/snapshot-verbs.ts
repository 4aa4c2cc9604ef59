import {
  createReadStream,
  createWriteStream,
  existsSync,
  lstatSync,
  readlinkSync,
  realpathSync,
} from 'node:fs';
import { stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { toHex } from '../../base/bytes.js';
import { systemClock } from '../../base/clock.js';
import { isDamage, KeychainError } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import { Progress } from '../../base/progress.js';
import { systemRandom } from '../../base/random.js';
import { commandLine, option } from '../../base/shell-command.js';
import { say } from '../../base/terminal-text.js';
import type { Continuation } from '../../copy/backup/continuation.js';
import { continuationOf } from '../../copy/backup/continuation.js';
import type { CopyOptions } from '../../copy/backup/copy.js';
import { copyState, readShareDefault } from '../../copy/backup/copy.js';
import type { EtcdFileOptions } from '../../copy/backup/etcd-snapshot.js';
import { copyLocalState } from '../../copy/backup/local-copy.js';
import { type Restored, type RestoreOptions, restoreSnapshot } from '../../copy/backup/restore.js';
import {
  isStream,
  readSnapshot,
  sendSnapshot,
  statusOf,
  statusOfStream,
  writeSnapshot,
} from '../../copy/backup/snapshot-file.js';
import type { SnapshotBegin, SnapshotEnd } from '../../gen/keychaindb/v1/backup.js';
import type { FlagsOf } from '../flags/command.js';
import { command, type Exit, group } from '../flags/command.js';
import { hostPort, part, processId, wholeNumber } from '../flags/parsers.js';
import { checkOwner, sayOwner } from '../host/file-owner.js';
import { claimStdin, isStdin } from '../terminal/input.js';
import { print, table } from '../terminal/output.js';
import { failed, stopSignal } from '../terminal/process.js';
import type { ClientFlags } from './client-command.js';
import { clientCommand, outputFlags } from './client-command.js';
import { countKeys } from './read-verbs.js';

/* `keychaindb snapshot …`: a copy of all data in one file (docs/backup.md). */

const save = clientCommand('save', {
  help: 'Copy all data of a running cluster, as of one revision, into a file.',
  examples: ['snapshot save backup.db', 'snapshot save - | gzip > backup.db.gz'],
  args: {
    '<file>': {
      help: 'An existing file is replaced once the new one is complete; - means stdout.',
    },
  },
  flags: {
    '--read-share <part>': {
      help: 'While clients write much, spend only this fraction of the time on reading.',
      parse: part(0.01, 1),
      default: readShareDefault,
    },
    '--local': { help: 'Copy the data of one server, which needs no quorum and may be behind.' },
  },
  run: (client, { file }, { readShare: share, local, output }) =>
    interruptible(async (bar) => {
      const isStdout = ['-', '/dev/stdout', '/dev/fd/1'].includes(file);
      if (isStdout && process.stdout.isTTY) {
        throw new KeychainError('BAD_REQUEST', 'a backup is binary: redirect it, or name a file');
      }
      // The copy itself reports a missing permission, with its remedy.
      const total = local ? undefined : await countKeys(client, '').catch(() => undefined);
      const step = bar('keys read');
      const progress = (keys: number): void => step(keys, total);
      const copy: Copy = (write) =>
        (local ? copyLocalState : copyState)({
          client,
          clock: systemClock,
          share,
          write,
          progress,
        });
      const { end, bytes } = await (isStdout
        ? sendSnapshot(process.stdout, copy)
        : saveTo(file, copy));
      if (output === 'table') {
        say(`${file}: ${bytes} bytes, ${end.keys} keys as of revision ${end.revision}`);
        if (local) say(behindNote);
      } else
        (isStdout ? say : print)(
          JSON.stringify({ file, ...countsOf(end, bytes), mayBeBehind: end.mayBeBehind }),
        );
    }),
});

const etcdFileFlags = {
  '--skip-hash-check': {
    help: 'Accept the file member/snap/db of a stopped etcd, which has no hash.',
  },
} as const;

function etcdFileOptionsOf({ skipHashCheck }: FlagsOf<typeof etcdFileFlags>): EtcdFileOptions {
  return { skipHashCheck, warn: (text) => say(`WARNING: ${text}`) };
}

const status = command('status', {
  help: 'Check a backup or a snapshot of etcd, and print what is in it.',
  examples: ['snapshot status backup.db'],
  args: { '<file>': { help: 'Name the snapshot file; - means stdin.' } },
  flags: { ...outputFlags, ...etcdFileFlags },
  async run({ file }, { output, ...flags }) {
    try {
      const { found, bytes } = await statusIn(file, etcdFileOptionsOf(flags));
      print(shown(found, bytes, output));
      if (found.mayBeBehind === true && output !== 'json') say(behindNote);
      return exitCodes.ok;
    } catch (thrown) {
      return failedCheck(thrown);
    }
  },
});

export const newServerFlags = {
  '--data-dir <dir>': {
    help: 'Write the restored data into this empty directory.',
    required: true,
  },
  '--id <id>': {
    help: 'Name the server that will start on this directory.',
    parse: processId,
    required: true,
  },
  '--peer-listen <host:port>': {
    help: 'Name the address at which the other servers will reach it.',
    parse: hostPort,
    required: true,
  },
  '--bump-revision <count>': {
    help: 'Add this to the saved revision. The default is more than the old cluster can have used since.',
    parse: wholeNumber(1, 2 ** 50),
  },
} as const;

const restoreFlags = {
  ...newServerFlags,
  ...etcdFileFlags,
  '--standby': {
    help: 'Keep the revision, and refuse clients until `move switch`.',
    conflicts: 'bumpRevision',
  },
  '--continue-from <dir>': {
    help: 'After the backup, replay the log in this data directory of an old server or node.',
  },
  '--to-revision <revision>': {
    help: 'With --continue-from: leave out all later changes.',
    parse: wholeNumber(1),
  },
} as const;

type RestoreFlags = FlagsOf<typeof restoreFlags>;

const restore = command('restore', {
  help: 'Make the data directory of the first server of a new cluster from a backup, or from a snapshot of etcd.',
  examples: ['snapshot restore backup.db --id s1 --data-dir data --peer-listen 10.0.0.1:7100'],
  args: { '<file>': { help: 'Name the snapshot file; - means stdin.' } },
  flags: restoreFlags,
  run: ({ file }, flags) => runRestore(file === '-' ? '/dev/stdin' : file, flags),
});

export const snapshot = group('snapshot', 'Save all data to a file, and restore it.', [
  save,
  status,
  restore,
]);

const behindNote =
  'this backup is the data of one server: it may lack the newest acknowledged writes';

type Copy = (write: CopyOptions['write']) => Promise<SnapshotEnd>;

export async function saveTo(
  file: string,
  copy: Copy,
): Promise<{ end: SnapshotEnd; bytes: number }> {
  if (isStream(file)) {
    const stream = createWriteStream(file);
    return sendSnapshot(stream, copy).finally(() => stream.end());
  }
  const end = await writeSnapshot(targetOf(file), copy);
  return { end, bytes: (await stat(file)).size };
}

/** The file that a symbolic link names, even if it does not exist yet. A rename would replace the link itself. */
function targetOf(file: string): string {
  if (lstatSync(file, { throwIfNoEntry: false })?.isSymbolicLink() !== true) return file;
  return targetOf(resolve(realpathSync(dirname(file)), readlinkSync(file)));
}

async function statusIn(file: string, options: EtcdFileOptions): ReturnType<typeof statusOfStream> {
  if (isStdin(file)) return statusOfStream(claimStdin('the backup'), file);
  if (isStream(file)) return statusOfStream(createReadStream(file), file);
  return { found: await statusOf(file, options), bytes: (await stat(file)).size };
}

function shown(
  { clusterId, version, ...end }: SnapshotBegin & SnapshotEnd,
  bytes: number,
  output: ClientFlags['output'],
): string {
  const content = { ...countsOf(end, bytes), clusterId: toHex(clusterId), version };
  if (output === 'json') return JSON.stringify({ ...content, mayBeBehind: end.mayBeBehind });
  const header = ['REVISION', 'KEYS', 'LEASES', 'USERS', 'BYTES', 'SAVED AT', 'CLUSTER', 'VERSION'];
  return table(header, [Object.values(content).map(String)]);
}

function countsOf({ revision, keys, leases, users, at }: SnapshotEnd, bytes: number) {
  return { revision, keys, leases, users, bytes, savedAt: new Date(at).toISOString() };
}

async function runRestore(file: string, flags: RestoreFlags): Promise<number> {
  const { continueFrom, toRevision } = flags;
  if (continueFrom === undefined) {
    if (toRevision === undefined) return makeServerFolder(file, flags);
    const message = '--to-revision needs --continue-from: a backup has only one revision';
    throw new KeychainError('BAD_REQUEST', message);
  }
  const { LogFolder } = await import('../../../tools/log/folder.js');
  const ofServer = join(continueFrom, 'node');
  const log = await LogFolder.open(existsSync(ofServer) ? ofServer : continueFrom);
  try {
    const continuation = await continuationOf(log, toRevision);
    const { uncertain } = continuation;
    if (toRevision === undefined && uncertain > 0) {
      say(`the last ${uncertain} entries are left out: ${log.name} has not stored their commit`);
    }
    return await makeServerFolder(file, flags, continuation);
  } catch (error) {
    // After an iterator has met damage the store never closes, and would keep the process alive.
    return process.exit(failed(error));
  } finally {
    await log.close();
  }
}

function makeServerFolder(
  file: string,
  flags: RestoreFlags,
  continuation?: Continuation,
): Promise<number> {
  return interruptible(async (bar) => {
    await checkOwner(flags.dataDir);
    const parts = readSnapshot(file, etcdFileOptionsOf(flags));
    const options = {
      ...restoreOptionsOf(flags),
      file: parts,
      standby: flags.standby,
      continuation,
    };
    const restored = await restoreSnapshot({ ...options, progress: bar('keys restored') });
    sayRestored(restored, flags);
  });
}

export function restoreOptionsOf(
  flags: FlagsOf<typeof newServerFlags>,
): Omit<RestoreOptions, 'file'> {
  const { dataDir, id, peerListen: address, bumpRevision } = flags;
  const fatal = (error: unknown): never => process.exit(failed(error));
  return { dataDir, id, address, bumpRevision, clock: systemClock, random: systemRandom, fatal };
}

/** Says what a restore has made, and what to do next. */
export function sayRestored(
  { keys, revision, newRevision, clusterId, mayBeBehind, isStandby }: Restored,
  { dataDir, id, peerListen: address }: FlagsOf<typeof newServerFlags>,
): void {
  const start = commandLine([
    'server',
    ...option('--id', id),
    ...option('--data-dir', dataDir),
    ...option('--peer-listen', address),
    ...option('--cluster', `${id}=${address}`),
  ]);
  say(
    `${dataDir}: ${keys} keys as of revision ${revision}, in the new cluster ${toHex(clusterId)}`,
  );
  if (mayBeBehind === true) say(behindNote);
  say(
    isStandby
      ? 'it is a standby, and refuses clients: when its servers run, start `keychaindb move follow`'
      : `new revisions begin after ${newRevision}`,
  );
  sayOwner(dataDir, id);
  say('start all servers with the same --cluster, the others with empty data directories');
  say(`or run ${id} alone: ${start} --listen HOST:PORT`);
}

/** As `failed`, but damage means that a check has found a fault. */
export function failedCheck(error: unknown): number {
  const code = failed(error);
  return isDamage(error) ? exitCodes.unhealthy : code;
}

/** Makes a progress bar, which replaces the one before at its first step. */
export type Bar = (unit: string) => (count: number, total?: number) => void;

/** Runs long work, and returns its exit code. After an interrupt the next step of a bar throws, so that the work tidies up. */
export async function interruptible(
  work: (bar: Bar, signal: AbortSignal) => Exit,
): Promise<number> {
  const signal = stopSignal();
  let visible: Progress | undefined;
  const bar: Bar = (unit) => {
    let own: Progress | undefined;
    return (count, total) => {
      signal.throwIfAborted();
      own ??= new Progress({ unit });
      if (visible !== own) visible?.clear();
      visible = own;
      own.at(count, total);
    };
  };
  try {
    return (await work(bar, signal)) ?? exitCodes.ok;
  } catch (thrown) {
    if (!signal.aborted) throw thrown;
    say('interrupted: nothing is left of it');
    return exitCodes.interrupted;
  } finally {
    visible?.clear();
  }
}
