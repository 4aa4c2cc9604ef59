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
import { Command } from 'commander';
import { type Continuation, continuationOf } from '../../backup/continuation.js';
import { type CopyOptions, copyState, readShareDefault } from '../../backup/copy.js';
import { restoreSnapshot } from '../../backup/restore.js';
import { statusOf, writeSnapshot } from '../../backup/snapshot-file.js';
import { isStream, sendSnapshot, statusOfStream } from '../../backup/snapshot-stream.js';
import { toHex } from '../../base/bytes.js';
import { systemClock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import { systemRandom } from '../../base/random.js';
import { commandLine, option, quoted } from '../../base/shell-command.js';
import { say } from '../../base/terminal-text.js';
import type { SnapshotBegin, SnapshotEnd } from '../../gen/keychaindb/v1/backup.js';
import { flag, hostPort, part, processId, wholeNumber } from '../flags/options.js';
import { failed } from '../terminal/process.js';
import { claimStdin, isStdin } from '../terminal/stdin.js';
import { table } from '../terminal/table.js';
import { client, verb } from './client-command.js';
import { Steps } from './long-verb.js';
import { type ClientFlags, countKeys, print, withClient } from './verbs.js';

/* `keychaindb snapshot …`: a copy of all data in one file (docs/backup.md). */

export function snapshot(): Command {
  const command = new Command('snapshot').description('all data in one file: a backup');
  command.addCommand(
    client('save', 'copy all data of a running cluster, as of one revision, into a file')
      .argument('<file>', 'an older one is replaced when the new one is whole; -: stdout')
      .addOption(
        flag('--read-share <part>', 'share of the time spent on reading while clients write')
          .argParser(part(0.01, 1))
          .default(readShareDefault),
      )
      .action(verb(save)),
  );
  command.addCommand(
    new Command('status')
      .description('check a file, and print what is in it')
      .argument('<file>', '-: stdin')
      .addOption(
        flag('-o, --output <format>', 'table or json').choices(['table', 'json']).default('table'),
      )
      .action(ending(status)),
  );
  command.addCommand(restore());
  return command;
}

interface SaveFlags extends ClientFlags {
  readonly readShare: number;
}

function save(file: string, flags: SaveFlags): Promise<number> {
  const steps = new Steps('keys read');
  const isStdout = ['-', '/dev/stdout', '/dev/fd/1'].includes(file);
  return withClient(flags, (client) =>
    steps.run(async () => {
      if (isStdout && process.stdout.isTTY) {
        throw new KeychainError('BAD_REQUEST', 'a backup is binary: redirect it, or name a file');
      }
      const options = { client, clock: systemClock, share: flags.readShare };
      // The copy itself reports a missing permission, with its remedy.
      const total = await countKeys(client, '').catch(() => undefined);
      const progress = (keys: number): void => steps.progress(keys, total);
      const copy: Copy = (write) => copyState({ ...options, write, progress });
      const { end, bytes } = await (isStdout
        ? sendSnapshot(process.stdout, copy)
        : saveTo(file, copy));
      if (flags.output === 'table') {
        say(`${file}: ${bytes} bytes, ${end.keys} keys as of revision ${end.revision}`);
      } else (isStdout ? say : print)(JSON.stringify({ file, ...countsOf(end, bytes) }));
      return exitCodes.ok;
    }),
  );
}

type Copy = (write: CopyOptions['write']) => Promise<SnapshotEnd>;

async function saveTo(file: string, copy: Copy): Promise<{ end: SnapshotEnd; bytes: number }> {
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

async function status(file: string, flags: Pick<ClientFlags, 'output'>): Promise<number> {
  try {
    const { found, bytes } =
      isStdin(file) || isStream(file)
        ? await statusOfStream(
            isStdin(file) ? claimStdin('the backup') : createReadStream(file),
            file,
          )
        : { found: await statusOf(file), bytes: (await stat(file)).size };
    print(shown(found, bytes, flags.output));
    return exitCodes.ok;
  } catch (thrown) {
    const code = failed(thrown);
    return KeychainError.from(thrown).reason === 'CORRUPT' ? exitCodes.unhealthy : code;
  }
}

function shown(
  { clusterId, version, ...end }: SnapshotBegin & SnapshotEnd,
  bytes: number,
  output: ClientFlags['output'],
): string {
  const content = { ...countsOf(end, bytes), clusterId: toHex(clusterId), version };
  if (output === 'json') return JSON.stringify(content);
  const header = ['REVISION', 'KEYS', 'LEASES', 'USERS', 'BYTES', 'SAVED AT', 'CLUSTER', 'VERSION'];
  return table(header, [Object.values(content).map(String)]);
}

function countsOf({ revision, keys, leases, users, at }: SnapshotEnd, bytes: number) {
  return { revision, keys, leases, users, bytes, savedAt: new Date(at).toISOString() };
}

interface RestoreFlags {
  readonly dataDir: string;
  readonly id: string;
  readonly peerListen: string;
  readonly bumpRevision?: number;
  readonly continueFrom?: string;
  readonly toRevision?: number;
}

function restore(): Command {
  return new Command('restore')
    .description('make the data directory of the first server of a new cluster from a backup')
    .argument('<file>', '-: stdin', (file) => (file === '-' ? '/dev/stdin' : file))
    .addOption(
      flag('--data-dir <dir>', 'data directory of the server; must be empty').makeOptionMandatory(),
    )
    .addOption(flag('--id <id>', 'of the server').argParser(processId).makeOptionMandatory())
    .addOption(
      flag('--peer-listen <host:port>', 'where the other servers will reach it')
        .argParser(hostPort)
        .makeOptionMandatory(),
    )
    .addOption(
      flag(
        '--bump-revision <count>',
        'added to the saved revision; without it more than the old cluster can have made since',
      ).argParser(wholeNumber(1, 2 ** 50)),
    )
    .addOption(
      flag(
        '--continue-from <dir>',
        'data directory of an old server or node: apply its log after the backup',
      ),
    )
    .addOption(
      flag(
        '--to-revision <revision>',
        'with --continue-from: leave out all later changes',
      ).argParser(wholeNumber(1, Number.MAX_SAFE_INTEGER)),
    )
    .action(ending(runRestore));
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
  const { dataDir, id, peerListen: address, bumpRevision } = flags;
  const steps = new Steps('keys restored');
  return steps.run(async () => {
    const { keys, revision, newRevision, clusterId } = await restoreSnapshot({
      ...{ file, dataDir, id, address, bumpRevision, continuation },
      ...{ clock: systemClock, random: systemRandom, progress: steps.progress },
      fatal: (error) => process.exit(failed(error)),
    });
    const start = commandLine([
      'server',
      ...option('--id', id),
      ...option('--data-dir', dataDir),
      ...option('--peer-listen', address),
      ...option('--initial-cluster', `${id}=${address}`),
    ]);
    for (const line of [
      `${dataDir}: ${keys} keys as of revision ${revision}, in the new cluster ${toHex(clusterId)}`,
      `new revisions begin after ${newRevision}`,
      `start ${id} now: ${start} --listen HOST:PORT`,
      `then start the other servers, each with an empty data directory and --join ${quoted(address)}`,
    ]) {
      say(line);
    }
    return exitCodes.ok;
  });
}

/** Runs a verb that needs no cluster. */
function ending<Args extends readonly unknown[]>(
  action: (...args: Args) => Promise<number>,
): (...args: Args) => Promise<void> {
  return async (...args) => {
    process.exitCode = await action(...args).catch(failed);
  };
}
