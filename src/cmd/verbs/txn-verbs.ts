import { isUtf8 } from 'node:buffer';
import { putJson } from '../../api/json/json.js';
import { transactionOf, txnJson } from '../../api/json/txn-json.js';
import { toHex } from '../../base/bytes.js';
import { exitCodes } from '../../base/exit-codes.js';
import { say } from '../../base/terminal-text.js';
import { decodeText } from '../../base/text-file.js';
import type { PutResponse, TxnResponse, TxnResult } from '../../client/client.js';
import { readStdin } from '../terminal/stdin.js';
import { type ClientFlags, print, stdin, withClient } from './verbs.js';

/** Reads the transaction from stdin, as JSON. */
export function txn(flags: ClientFlags): Promise<number> {
  return withClient(flags, async (client) => {
    const text = decodeText(await readStdin('the transaction'), 'stdin');
    const { checked, parseJson } = await import('../../base/json-input.js');
    const { Txn } = await import('../../api/json/schemas.js');
    const wording = { name: 'stdin' };
    const response = await client.txn(
      transactionOf(checked(Txn, parseJson(text, wording), wording)),
    );
    print(flags.output === 'json' ? txnJson(response) : textOf(response));
    return exitCodes.ok;
  });
}

function textOf({ succeeded, revision, results }: TxnResponse): string {
  const branch = succeeded ? 'success' : 'failure';
  return [`${branch}, revision ${revision}`, ...resultTexts(results)].join('\n');
}

/** @param place of the operation, e.g. 2, or 2.1 in a nested transaction */
function resultText(result: TxnResult, place: string): readonly string[] {
  const { object, existed, range, deleted, txn } = result;
  if (txn !== undefined) {
    const branch = txn.succeeded ? 'success' : 'failure';
    return [`${place}: ${branch}`, ...resultTexts(txn.results, `${place}.`)];
  }
  if (range !== undefined) {
    const entries = range.entries.map(({ key, value }) => `  ${textIn(key)}  ${textIn(value)}`);
    return [`${place}: ${range.count} keys`, ...entries];
  }
  if (object !== undefined) return [`${place}: ${textIn(object.value)}`];
  if (deleted > 0) return [`${place}: ${deleted} keys deleted`];
  return [`${place}: ${existed ? 'deleted' : '-'}`];
}

function resultTexts(results: readonly TxnResult[], before = ''): readonly string[] {
  return results.flatMap((result, i) => resultText(result, `${before}${i + 1}`));
}

function textIn(bytes: Uint8Array): string {
  return isUtf8(bytes) ? Buffer.from(bytes).toString() : `0x${toHex(bytes)}`;
}

function printRevision(response: PutResponse, flags: ClientFlags): void {
  print(flags.output === 'json' ? putJson(response) : `revision ${response.revision}`);
}

export function cas(
  key: string,
  revision: number,
  value: string,
  flags: ClientFlags,
): Promise<number> {
  return withClient(flags, async (client) => {
    const bytes = value === '-' ? await stdin() : value;
    const response = await client.compareAndSet(key, revision, bytes);
    if (response !== undefined) {
      printRevision(response, flags);
      return exitCodes.ok;
    }
    const expected = revision === 0 ? 'the key exists' : `the key is not at revision ${revision}`;
    say(`CONDITION_FAILED: ${expected}; nothing was written`);
    return exitCodes.notFound;
  });
}

export function incr(key: string, by: bigint | undefined, flags: ClientFlags): Promise<number> {
  return withClient(flags, async (client) => {
    const value = await client.increment(key, by);
    print(flags.output === 'json' ? JSON.stringify({ value: String(value) }) : String(value));
    return exitCodes.ok;
  });
}

export function append(key: string, value: string, flags: ClientFlags): Promise<number> {
  return withClient(flags, async (client) => {
    printRevision(await client.append(key, value === '-' ? await stdin() : value), flags);
    return exitCodes.ok;
  });
}
