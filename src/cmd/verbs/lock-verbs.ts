import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { constants } from 'node:os';
import { rangeEntryJson } from '../../api/json/json.js';
import { toBase64 } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import { shown } from '../../base/output-text.js';
import { say } from '../../base/terminal-text.js';
import type { EnterLockOptions, Lock } from '../../client/client.js';
import type { FlagsOf } from '../flags/command.js';
import { durationTo, millisecondsOf, wholeNumber } from '../flags/parsers.js';
import { Offspring } from '../terminal/offspring.js';
import { print, terminalWidth } from '../terminal/output.js';
import { failed, stopSignal } from '../terminal/process.js';
import type { ClientFlags } from './client-command.js';
import { clientCommand } from './client-command.js';

const holdFlags = {
  '--ttl <time>': {
    help: 'If this process dies, let the next one take over after this time, in whole seconds.',
    parse: durationTo(86_400_000, '24h', 1_000),
    default: 10_000,
    defaultText: '10s',
  },
  '--wait <time>': {
    help: 'Wait at most this long for the turn; 0 does not wait. By default there is no limit.',
    parse: (text: string) => (millisecondsOf(text) === 0 ? 0 : durationTo(86_400_000, '24h')(text)),
  },
} as const;

export const lock = clientCommand('lock', {
  help: 'Hold a lock while a command runs, or until interrupted.',
  args: { '<name>': {}, '[command...]': { help: 'The command follows after --.' } },
  flags: {
    ...holdFlags,
    '--holders <count>': {
      help: 'Let this many clients hold the lock at a time. All clients must name the same number.',
      parse: wholeNumber(1, 1_000),
      default: 1,
    },
  },
  examples: ['lock migration --ttl 30s -- ./migrate.sh'],
  run: ({ locks }, { name, command }, flags) =>
    hold(flags, command, (options) => locks.acquire(name, { ...options, holders: flags.holders })),
});

export const elect = clientCommand('elect', {
  help: 'Become the leader while a command runs, or until interrupted. Without a value, print each leader.',
  examples: ['elect jobs/leader host-1 -- ./serve', 'elect jobs/leader'],
  args: {
    '<name>': {},
    '[value]': { help: 'The leader publishes this value, such as its address.' },
    '[command...]': { help: 'The command follows after --.' },
  },
  flags: holdFlags,
  async run({ locks }, { name, value, command }, flags) {
    if (value !== undefined)
      return hold(flags, command, (options) => locks.elect(name, value, options));
    for await (const leader of locks.leaders(name)) {
      const text = `${String(leader.createRevision).padEnd(10)}  ${shown(leader.value, terminalWidth() - 12)}`;
      print(flags.output === 'json' ? rangeEntryJson(leader) : text);
    }
    return exitCodes.ok;
  },
});

/** Takes a lock, and keeps it while the command runs; without a command, until this process is told to end. */
async function hold(
  { ttl, wait, output }: ClientFlags & FlagsOf<typeof holdFlags>,
  command: readonly string[],
  take: (options: EnterLockOptions) => Promise<Lock>,
): Promise<number> {
  const signal = stopSignal();
  const ttlSeconds = Math.ceil(ttl / 1_000);
  const options = { ttlSeconds, signal, ...(wait !== undefined && { waitMs: wait }) };
  const lock = await take(options).catch((error: unknown) => {
    if (signal.aborted) return undefined;
    throw error;
  });
  if (lock === undefined) return exitCodes.interrupted;
  try {
    if (command.length > 0) return await runGuarded(lock, command);
    const { key, fence } = lock;
    const json = JSON.stringify({ key: toBase64(key), fence: String(fence) });
    print(output === 'json' ? json : `${fence} ${shown(key, terminalWidth())}`);
    await Promise.race([signal, lock.signal].map((each) => each.aborted || once(each, 'abort')));
    return lock.signal.aborted ? failed(lock.signal.reason) : exitCodes.ok;
  } finally {
    await lock.release();
  }
}

/** Milliseconds that processes may take to end: after their lock was lost, and while it is still held. */
const graceMs = { lost: 1_000, held: 10_000 } as const;
const passedOn = ['SIGTERM', 'SIGHUP', 'SIGINT'] as const;

/** Runs a command while the lock is held, and returns its exit code. Nothing that the command has started outlives the lock. */
async function runGuarded(lock: Lock, [program = '', ...args]: readonly string[]): Promise<number> {
  const offspring = new Offspring(program, args, {
    ...process.env,
    KEYCHAINDB_LOCK_KEY: Buffer.from(lock.key).toString(),
    KEYCHAINDB_LOCK_FENCE: String(lock.fence),
  });
  const passOn = (signal: NodeJS.Signals): void => {
    // A terminal sends SIGINT to the command, too.
    if (signal !== 'SIGINT' || !process.stdin.isTTY) offspring.signal(signal);
  };
  for (const signal of passedOn) process.on(signal, passOn);
  let stopping: Promise<void> | undefined;
  const stop = (): void => {
    say(`the lock is lost: ${program} is stopped`);
    stopping = offspring.stop(graceMs.lost);
  };
  lock.signal.addEventListener('abort', stop);
  if (lock.signal.aborted) stop();
  try {
    const code = await exitCodeOfChild(offspring.command, program);
    await (stopping ?? offspring.stop(graceMs.held));
    return lock.signal.aborted ? failed(lock.signal.reason) : code;
  } finally {
    lock.signal.removeEventListener('abort', stop);
    for (const signal of passedOn) process.off(signal, passOn);
  }
}

/** As in a shell: 128 and the number of the signal that ended the command. */
export async function exitCodeOfChild(child: ChildProcess, program: string): Promise<number> {
  await once(child, 'exit').catch(({ message }: Error) => {
    throw new KeychainError('BAD_REQUEST', `${program} can't be run: ${message}`);
  });
  const { exitCode, signalCode } = child;
  return exitCode ?? 128 + (signalCode === null ? 0 : constants.signals[signalCode]);
}
