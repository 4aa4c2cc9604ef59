import { execFile } from 'node:child_process';
import { main } from '../../tools/lab/processes/command-lines.js';

export interface Ran {
  /** -1: the program got a signal, or did not start. */
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

interface RunOptions {
  readonly input?: string | Buffer;
  /** Added to the environment of this process. */
  readonly env?: NodeJS.ProcessEnv;
  readonly cwd?: string;
}

/** A server that should have refused to start would otherwise run for ever. */
const limit = { timeout: 240_000, killSignal: 'SIGKILL' } as const;

/** Runs a program to its end. A failure is a result, too. */
export function runProgram(
  [program = '', ...args]: readonly string[],
  { input = '', env, cwd }: RunOptions = {},
): Promise<Ran> {
  const options = { env: { ...process.env, ...env }, cwd, maxBuffer: 64 << 20, ...limit };
  return new Promise((resolve) => {
    const { stdin } = execFile(program, args, options, (error, stdout, stderr) => {
      const code = error === null ? 0 : error.code;
      resolve({ code: typeof code === 'number' ? code : -1, stdout, stderr });
    });
    stdin?.on('error', () => undefined).end(input);
  });
}

/** Runs `keychaindb` with these arguments. */
export function runCommand(args: readonly string[], options?: RunOptions): Promise<Ran> {
  return runProgram([process.execPath, main, ...args], options);
}
