import { isUtf8 } from 'node:buffer';
import { existsSync, readFileSync } from 'node:fs';
import { type Command, CommanderError } from 'commander';
import { KeychainError } from '../base/errors.js';
import { exitCodes } from '../base/exit-codes.js';
import { applyConfigFile } from './flags/config-file.js';
import { failed, keepDebuggerShut } from './terminal/process.js';
import { avoidDeadlockAtExit } from './v8/exit.js';
import { avoidFastApiCalls } from './v8/fast-calls.js';
import { tuneV8 } from './v8/tuning.js';

/** Parses the arguments and runs a verb; sets the exit code (docs/reference/errors.md). */
export async function runTree(
  argv: readonly string[],
  tree: () => Command | Promise<Command>,
): Promise<void> {
  keepDebuggerShut();
  avoidDeadlockAtExit();
  avoidFastApiCalls();
  tuneV8('command');
  dropForeignVariables(process.env);
  try {
    refuseForeignBytes(argv);
    const root = await tree();
    await applyConfigFile(root, argv.slice(2));
    await root.parseAsync([...argv]);
  } catch (error) {
    if (error instanceof CommanderError) {
      process.exitCode = error.exitCode === 0 ? exitCodes.ok : exitCodes.usage;
    } else {
      // A process that failed while starting has open timers and stores: don't wait for them.
      process.exit(failed(error));
    }
  }
}

/**
 * If a Service is called keychaindb-grpc, Kubernetes sets KEYCHAINDB_GRPC_PORT=tcp://10.0.0.1:7400 in every container. This
 * is no value of a flag.
 */
function dropForeignVariables(variables: NodeJS.ProcessEnv): void {
  for (const [name, value = ''] of Object.entries(variables)) {
    if (name.startsWith('KEYCHAINDB_') && /^(tcp|udp|sctp):\/\//.test(value))
      delete variables[name];
  }
}

/** Node turns bytes that are no UTF-8 into U+FFFD, so two different keys would become one. Linux still has the bytes. */
function refuseForeignBytes(argv: readonly string[]): void {
  const [word, original] = [argv.find((each) => each.includes('\ufffd')), '/proc/self/cmdline'];
  if (word === undefined || !existsSync(original) || isUtf8(readFileSync(original))) return;
  const message = `the argument ${JSON.stringify(word)} is not UTF-8: set the terminal to UTF-8, or send other bytes as keyBase64 with \`keychaindb txn\``;
  throw new KeychainError('BAD_REQUEST', message);
}
