import { KeychainError } from '../../base/errors.js';
import { shellCall } from './shell-call.js';

/* Standard input has one reader. A second one would get nothing, and would take that for an empty value. */

let reader: string | undefined;

/** Does this name of a file mean standard input? */
export function isStdin(file: string): boolean {
  return ['-', '/dev/stdin', '/dev/fd/0', '/proc/self/fd/0'].includes(file);
}

/** Reserves standard input for `what`, such as "the value". Throws BAD_REQUEST if it has a reader already. */
export function claimStdin(what: string): NodeJS.ReadStream {
  // A terminal can be read again after Ctrl-D.
  if (reader !== undefined && reader !== what && !process.stdin.isTTY) {
    const message = `${reader} and ${what} cannot both come from standard input: name a file for one of them`;
    throw new KeychainError('BAD_REQUEST', message);
  }
  reader = what;
  return process.stdin;
}

/** All of standard input; in `keychaindb shell`, the lines that follow the command. */
export async function readStdin(what: string): Promise<Uint8Array> {
  const call = shellCall();
  if (call !== undefined) return call.input();
  const chunks: Buffer[] = [];
  for await (const chunk of claimStdin(what)) chunks.push(chunk as Buffer);
  return Buffer.concat(chunks);
}
