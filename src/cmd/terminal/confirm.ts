import { createInterface } from 'node:readline';
import { Option } from 'commander';
import { KeychainError } from '../../base/errors.js';
import { say } from '../../base/terminal-text.js';
import { shellCall } from './shell-call.js';

export interface ConfirmFlags {
  readonly yes?: boolean;
}

/** It has no environment variable: an answer holds for one command. */
export function yesFlag(): Option {
  return new Option('-y, --yes', 'do not ask for confirmation at a terminal');
}

/**
 * Asks before a step that cannot be undone, and rejects unless the answer is yes. Scripts are not asked: the question comes only if
 * stdin and stderr are a terminal.
 * @param consequence full sentences: what is lost, and the harmless alternative
 */
export async function confirm(consequence: string, { yes }: ConfirmFlags): Promise<void> {
  if (yes === true || !process.stdin.isTTY || !process.stderr.isTTY) return;
  say(`${consequence} This cannot be undone.`);
  // The shell reads the terminal itself.
  if (shellCall() !== undefined) throw declined('repeat the command with --yes');
  const answer = await readAnswer('Continue? [y/N] ');
  if (!/^y(es)?$/i.test(answer.trim())) throw declined('the answer was not yes');
}

function declined(why: string): KeychainError {
  return new KeychainError('BAD_REQUEST', `nothing was changed: ${why}`);
}

/** Resolves with '' after Ctrl-C or Ctrl-D. */
function readAnswer(prompt: string): Promise<string> {
  const lines = createInterface({ input: process.stdin, output: process.stderr });
  return new Promise((resolve) => {
    lines.once('close', () => resolve(''));
    lines.question(prompt, (answer) => {
      resolve(answer);
      lines.close();
    });
  });
}
