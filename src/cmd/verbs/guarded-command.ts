import { type ChildProcess, spawn } from 'node:child_process';
import { constants } from 'node:os';
import { KeychainError } from '../../base/errors.js';
import { say } from '../../base/terminal-text.js';
import type { Lock } from '../../client/client.js';
import { failed } from '../terminal/process.js';

/** Milliseconds that a command may take to end after its lock was lost. */
const farewellMs = 1_000;
const passedOn = ['SIGTERM', 'SIGHUP', 'SIGINT'] as const;

/** Runs a command while the lock is held, and returns its exit code. If the lock is lost, the command is stopped. */
export async function runGuarded(lock: Lock, command: readonly string[]): Promise<number> {
  const [program = '', ...args] = command;
  const child = spawn(program, args, {
    stdio: 'inherit',
    env: {
      ...process.env,
      KEYCHAINDB_LOCK_KEY: Buffer.from(lock.key).toString(),
      KEYCHAINDB_LOCK_FENCE: String(lock.fence),
    },
  });
  const stopPassing = passSignals(child);
  let isLost = false;
  let killing: NodeJS.Timeout | undefined;
  const stop = (): void => {
    isLost = true;
    say(`the lock is lost: ${program} is stopped`);
    child.kill('SIGTERM');
    killing = setTimeout(() => child.kill('SIGKILL'), farewellMs);
  };
  lock.signal.addEventListener('abort', stop);
  if (lock.signal.aborted) stop();
  try {
    const code = await exitCodeOf(child, program);
    return isLost ? failed(lock.signal.reason) : code;
  } finally {
    clearTimeout(killing);
    lock.signal.removeEventListener('abort', stop);
    stopPassing();
  }
}

/** A terminal sends SIGINT to the command, too: there it is not passed on. */
function passSignals(child: ChildProcess): () => void {
  const handlers = passedOn.map((signal) => {
    const isTold = signal === 'SIGINT' && process.stdin.isTTY;
    const handler = (): void => {
      if (!isTold) child.kill(signal);
    };
    process.on(signal, handler);
    return () => process.off(signal, handler);
  });
  return () => {
    for (const remove of handlers) remove();
  };
}

/** As in a shell: 128 and the number of the signal that ended the command. */
export function exitCodeOf(child: ChildProcess, program: string): Promise<number> {
  return new Promise((resolve, reject) => {
    child.once('error', ({ message }) => {
      reject(new KeychainError('BAD_REQUEST', `${program} can't be run: ${message}`));
    });
    child.once('exit', (code, signal) => {
      resolve(code ?? 128 + (signal === null ? 0 : constants.signals[signal]));
    });
  });
}
