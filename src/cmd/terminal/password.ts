import { readFile } from 'node:fs/promises';
import { createInterface } from 'node:readline';
import { Writable } from 'node:stream';
import { KeychainError } from '../../base/errors.js';
import { decodeFirstLine, unreadableFile } from '../../base/text-file.js';
import { isStdin, readStdin } from './stdin.js';

/** Passwords come from files, from stdin or from a terminal: every user of the machine can read the arguments of a process. */

/** @param file its first line; `-`: of stdin; undefined: the terminal asks */
export async function passwordFrom(
  file: string | undefined,
  flag: string,
  user: string,
): Promise<string> {
  if (file !== undefined) return firstLine(file, flag);
  if (process.stdin.isTTY) return asked(`password of ${user}: `);
  throw new KeychainError('BAD_REQUEST', `name a file with the password: ${flag}`);
}

async function firstLine(file: string, flag: string): Promise<string> {
  const name = `${flag} ${file}`;
  const bytes = isStdin(file)
    ? await readStdin(flag)
    : await readFile(file).catch((error: unknown) => {
        throw unreadableFile(name, error);
      });
  const password = decodeFirstLine(bytes, name);
  if (password !== '') return password;
  const what = bytes.length === 0 ? 'the file is empty' : 'the first line is empty';
  throw new KeychainError('BAD_REQUEST', `${name}: ${what}; write the password on its first line`);
}

/** Reads a password from the terminal, which does not show the letters. */
function asked(question: string): Promise<string> {
  process.stderr.write(question);
  const silent = new Writable({ write: (_chunk, _encoding, done) => done() });
  const lines = createInterface({ input: process.stdin, output: silent, terminal: true });
  return new Promise((resolve) => {
    lines.question('', (answer) => {
      lines.close();
      process.stderr.write('\n');
      resolve(answer);
    });
  });
}
