import type { Command } from 'commander';
import { shown } from '../../../tools/log/text.js';
import { rangeEntryJson } from '../../api/json/json.js';
import { toBase64 } from '../../base/bytes.js';
import { exitCodes } from '../../base/exit-codes.js';
import type { EnterLockOptions, KeychainClient, Lock } from '../../client/client.js';
import { durationTo, flag, millisecondsOf, wholeNumber } from '../flags/options.js';
import { failed, untilStopped } from '../terminal/process.js';
import { client, verb } from './client-command.js';
import { runGuarded } from './guarded-command.js';
import { type ClientFlags, print, terminalWidth, withClient } from './verbs.js';

interface LockFlags extends ClientFlags {
  readonly ttl: number;
  readonly wait?: number;
  readonly holders?: number;
}

/** The verbs of locks and elections. */
export function locks(): readonly Command[] {
  return [
    guarded('lock', 'run a command while holding a lock; without one hold it until interrupted')
      .argument('<name>')
      .argument('[command...]', 'after --')
      .addOption(
        flag('--holders <count>', 'how many may hold it at a time; the same at all clients')
          .argParser(wholeNumber(1, 1_000))
          .default(1),
      )
      .action(verb(lock)),
    guarded('elect', 'lead, with a command or until interrupted; without a value print the leaders')
      .argument('<name>')
      .argument('[value]', 'the name or the address of the leader, for the others')
      .argument('[command...]', 'after --')
      .action(verb(elect)),
  ];
}

function guarded(name: string, description: string): Command {
  return client(name, description)
    .addOption(
      flag('--ttl <time>', 'how long others wait after this process has died, in whole seconds')
        .argParser(durationTo(86_400_000, '24h', 1_000))
        .default(10_000, '10s'),
    )
    .addOption(
      flag(
        '--wait <time>',
        'how long to wait for it; 0: not at all; else without a limit',
      ).argParser((text: string) =>
        millisecondsOf(text) === 0 ? 0 : durationTo(86_400_000, '24h')(text),
      ),
    );
}

function lock(name: string, command: readonly string[], flags: LockFlags): Promise<number> {
  const { holders = 1 } = flags;
  return hold(flags, command, ({ locks }, options) => locks.acquire(name, { ...options, holders }));
}

function elect(
  name: string,
  value: string | undefined,
  command: readonly string[],
  flags: LockFlags,
): Promise<number> {
  if (value === undefined) return printLeaders(name, flags);
  return hold(flags, command, ({ locks }, options) => locks.elect(name, value, options));
}

/** Takes a lock, and keeps it while the command runs; without a command, until this process is told to end. */
function hold(
  flags: LockFlags,
  command: readonly string[],
  take: (client: KeychainClient, options: EnterLockOptions) => Promise<Lock>,
): Promise<number> {
  const { ttl, wait, output } = flags;
  const stopping = new AbortController();
  const stopped = untilStopped().then(() => stopping.abort());
  return withClient(flags, async (client) => {
    const ttlSeconds = Math.ceil(ttl / 1_000);
    const options = {
      ttlSeconds,
      signal: stopping.signal,
      ...(wait !== undefined && { waitMs: wait }),
    };
    const lock = await take(client, options).catch((error: unknown) => {
      if (stopping.signal.aborted) return undefined;
      throw error;
    });
    if (lock === undefined) return exitCodes.interrupted;
    try {
      if (command.length > 0) return await runGuarded(lock, command);
      const { key, fence } = lock;
      const json = JSON.stringify({ key: toBase64(key), fence: String(fence) });
      print(output === 'json' ? json : `${fence} ${shown(key, terminalWidth())}`);
      await Promise.race([stopped, untilAborted(lock.signal)]);
      return lock.signal.aborted ? failed(lock.signal.reason) : exitCodes.ok;
    } finally {
      await lock.release();
    }
  });
}

function untilAborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    signal.addEventListener('abort', () => resolve());
    if (signal.aborted) resolve();
  });
}

/** Prints each leader as it comes, until this process is interrupted. */
function printLeaders(name: string, flags: ClientFlags): Promise<number> {
  return withClient(flags, async ({ locks }) => {
    for await (const leader of locks.leaders(name)) {
      const { createRevision, value } = leader;
      const text = `${String(createRevision).padEnd(10)}  ${shown(value, terminalWidth() - 12)}`;
      print(flags.output === 'json' ? rangeEntryJson(leader) : text);
    }
    return exitCodes.ok;
  });
}
