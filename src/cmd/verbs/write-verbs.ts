import { InvalidArgumentError } from 'commander';
import { deleteJson, putJson, rangeEntryJson } from '../../api/json/json.js';
import { transactionOf, txnJson } from '../../api/json/txn-json.js';
import { KeychainError } from '../../base/errors.js';
import { textOrHex } from '../../base/output-text.js';
import { decodeText } from '../../base/text-file.js';
import type {
  KeychainClient,
  PutResponse,
  RangeEntry,
  TxnResponse,
  TxnResult,
} from '../../client/client.js';
import type { KeysInOrder, TxnStep } from '../../model/operations/transaction.js';
import {
  integer,
  isBareNumber,
  millisecondsOf,
  missingUnit,
  wholeNumber,
} from '../flags/parsers.js';
import { readStdin } from '../terminal/input.js';
import { print } from '../terminal/output.js';
import type { ClientFlags } from './client-command.js';
import { clientCommand } from './client-command.js';
import { etcdDeleteJson, etcdPutJson, writeOutFlag } from './etcdctl-output.js';
import { withLease } from './lease-verbs.js';
import { fromKeyFlag, onlyKey, printEntry, rangeOf } from './read-verbs.js';
import { drawPut } from './trace-verbs.js';

const etcdctlFlags = {
  '--prev-kv': {
    help: 'Also print the replaced keys and values.',
    default: false,
    variable: false,
  },
  ...writeOutFlag,
} as const;

export const put = clientCommand('put', {
  help: 'Store a value. The value - is read from stdin.',
  args: { '<key>': {}, '<value>': {} },
  flags: {
    '--lease <id>': { help: 'Delete the key when this lease expires.' },
    '--ttl <time>': {
      help: 'Delete the key after this time, with a lease of its own.',
      parse: ttlSeconds,
      conflicts: 'lease',
      variable: false,
    },
    '--trace': { help: 'Draw the path of this write through the cluster.', default: false },
    ...etcdctlFlags,
  },
  examples: [
    'put app/color blue',
    'put app/config - < config.yaml',
    'put session/7 alice --ttl 30s',
  ],
  async run(client, { key, value }, flags) {
    const { trace, prevKv, writeOut, ttl } = flags;
    if (trace && (prevKv || writeOut === 'json')) {
      throw new KeychainError(
        'BAD_REQUEST',
        '--trace prints only the trace: leave out --prev-kv and -w',
      );
    }
    const bytes = await valueIn(value);
    const write = async (lease?: string): Promise<void> => {
      const options = { lease, ttlSeconds: ttl };
      if (trace) {
        await drawPut(client, flags, (traceparent) =>
          client.put(key, bytes, { ...options, traceparent }),
        );
        return;
      }
      const response = prevKv
        ? await replace(client, { put: key, value: bytes, ...options }, onlyKey(key))
        : { ...(await client.put(key, bytes, options)), previous: [] };
      if (writeOut === 'json') return print(etcdPutJson(response.revision, response.previous));
      printRevision(response, flags);
      printPrevious(response.previous, flags);
    };
    return flags.lease === undefined ? write() : withLease(client, flags.lease, write);
  },
});

export const del = clientCommand('del', {
  help: 'Delete a key, or the keys of a range.',
  alias: 'delete',
  args: {
    '<key>': {},
    '[end]': { help: 'Delete the range from <key> up to this key, which stays.' },
  },
  flags: {
    '--prefix': { help: 'Delete all keys that begin with <key>.', default: false, variable: false },
    ...fromKeyFlag,
    ...etcdctlFlags,
  },
  examples: ['del app/color', 'del app/ --prefix', 'del a m --prev-kv'],
  async run(client, { key, end }, flags) {
    const { output, prevKv, writeOut } = flags;
    const range = rangeOf(key, end, flags);
    if (range === undefined && !prevKv && writeOut !== 'json') {
      const response = await client.delete(key);
      const text = `${response.existed ? 'deleted' : 'there was none'}, revision ${response.revision}`;
      return print(output === 'json' ? deleteJson(response) : text);
    }
    // An unset variable in a script must not delete everything.
    if (key === '') {
      throw new KeychainError(
        'BAD_REQUEST',
        'the key or prefix is empty: to delete all keys, use txn',
      );
    }
    const keys = range ?? onlyKey(key);
    const { revision, deleted, previous } = await replace(
      client,
      { deleteRange: keys },
      prevKv ? keys : undefined,
    );
    if (writeOut === 'json') return print(etcdDeleteJson(revision, deleted, previous));
    const json = JSON.stringify({ revision: `${revision}`, deleted: `${deleted}` });
    print(output === 'json' ? json : `${deleted} deleted, revision ${revision}`);
    printPrevious(previous, flags);
  },
});

/** Runs a write in one transaction with a read of the keys that it replaces. */
async function replace(
  client: KeychainClient,
  write: TxnStep,
  keys: KeysInOrder | undefined,
): Promise<PutResponse & { readonly deleted: number; readonly previous: readonly RangeEntry[] }> {
  const response = await client.txn({
    success: keys === undefined ? [write] : [{ range: keys }, write],
  });
  const { results } = response;
  return {
    ...response,
    deleted: results.at(-1)?.deleted ?? 0,
    previous: results[0]?.range?.entries ?? [],
  };
}

function printPrevious(entries: readonly RangeEntry[], { output }: ClientFlags): void {
  for (const entry of entries) {
    if (output === 'json') print(rangeEntryJson(entry));
    else printEntry(entry);
  }
}

export const cas = clientCommand('cas', {
  help: 'Store a value if the newest write of the key has this revision.',
  examples: ['cas app/owner 0 ann'],
  args: {
    '<key>': {},
    '<revision>': { help: 'With 0, the key must not exist.', parse: wholeNumber(0) },
    '<value>': { help: 'The value - is read from stdin.' },
  },
  async run(client, { key, revision, value }, flags) {
    const response = await client.compareAndSet(key, revision, await valueIn(value));
    if (response !== undefined) return printRevision(response, flags);
    const expected = revision === 0 ? 'the key exists' : `the key is not at revision ${revision}`;
    throw new KeychainError('CONDITION_FAILED', `${expected}; nothing was written`);
  },
});

export const incr = clientCommand('incr', {
  help: 'Add to a decimal number, and print the sum.',
  examples: ['incr visits', 'incr stock -5'],
  args: { '<key>': {}, '[by]': { help: 'Add this integer. The default is 1.', parse: integer } },
  async run(client, { key, by }, { output }) {
    const value = String(await client.increment(key, by));
    print(output === 'json' ? JSON.stringify({ value }) : value);
  },
});

export const append = clientCommand('append', {
  help: 'Append text to the value of a key.',
  examples: ['append app/notes done'],
  args: { '<key>': {}, '<value>': { help: 'The value - is read from stdin.' } },
  async run(client, { key, value }, flags) {
    printRevision(await client.append(key, await valueIn(value)), flags);
  },
});

export const txn = clientCommand('txn', {
  help: 'Run a transaction, which comes as JSON on stdin.',
  examples: ['txn < transaction.json'],
  notes: `
A transaction:
  {"compare": [{"key": "a", "revision": 5}],
   "success": [{"put": {"key": "a", "valueText": "1"}}, {"increment": {"key": "n", "by": 2}}],
   "failure": [{"get": {"key": "a"}}]}`,
  async run(client, _, { output }) {
    const text = decodeText(await readStdin('the transaction'), 'stdin');
    const { checked, parseJson } = await import('../../base/json-input.js');
    const { Txn } = await import('../../api/json/schemas.js');
    const wording = { name: 'stdin' };
    const response = await client.txn(
      transactionOf(checked(Txn, parseJson(text, wording), wording)),
    );
    print(output === 'json' ? txnJson(response) : textOf(response));
  },
});

async function valueIn(argument: string): Promise<string | Uint8Array> {
  return argument === '-' ? readStdin('the value') : argument;
}

function ttlSeconds(text: string): number {
  const seconds = millisecondsOf(text) / 1_000;
  if (isBareNumber(text)) throw missingUnit(text);
  if (Number.isInteger(seconds) && seconds >= 1) return seconds;
  throw new InvalidArgumentError('whole seconds are wanted, such as 30s, 5m or 1h.');
}

function printRevision(response: PutResponse, flags: ClientFlags): void {
  print(flags.output === 'json' ? putJson(response) : `revision ${response.revision}`);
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
    const entries = range.entries.map(
      ({ key, value }) => `  ${textOrHex(key)}  ${textOrHex(value)}`,
    );
    return [`${place}: ${range.count} keys`, ...entries];
  }
  if (object !== undefined) return [`${place}: ${textOrHex(object.value)}`];
  if (deleted > 0) return [`${place}: ${deleted} keys deleted`];
  return [`${place}: ${existed ? 'deleted' : '-'}`];
}

function resultTexts(results: readonly TxnResult[], before = ''): readonly string[] {
  return results.flatMap((result, i) => resultText(result, `${before}${i + 1}`));
}
