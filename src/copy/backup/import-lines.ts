import * as Type from 'typebox';
import { equalBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { checked, parseJson } from '../../base/json-input.js';
import { compareKeys } from '../../base/key-order.js';
import { atOnce, batches } from '../../base/sequences.js';
import type { KeychainClient } from '../../client/keychain-client.js';
import type { TxnStep } from '../../model/operations/transaction.js';
import { writeGuarded } from '../write-guarded.js';
import { type LineMarks, noKeysLine } from './key-line.js';

/* Reads the lines that key-line.ts writes. It is a module of its own so that `export` starts without the schema library. */

export interface LinesImport {
  /** Names the lines in errors: a file, or stdin. */
  readonly name: string;
  readonly lines: AsyncIterable<string>;
  readonly client: Pick<KeychainClient, 'txn'>;
  /** Replace the values that keys have already. */
  readonly overwrite: boolean;
  /** Called after each transaction. */
  readonly progress: (imported: Imported) => void;
}

/** Counts keys. */
export interface Imported {
  /** New ones, and with `overwrite` those with another value before. */
  written: number;
  /** That had the same value already. */
  equal: number;
  /** That had another value, and keep it. */
  kept: number;
  /** That belonged to a lease of which the file has no time. */
  leased: number;
}

/** One key to store. */
export interface KeyLine extends LineMarks {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** The key belonged to this lease. */
  readonly lease?: string | undefined;
}

interface NumberedLine extends KeyLine {
  readonly number: number;
}

const transactionsAtOnce = 8;
const timeoutMs = 60_000;

/**
 * Stores the keys of all lines. Keys with the same value are not written, so the same import may run again after an
 * interruption. Errors name the line; the lines before it are imported.
 */
export async function importLines(options: LinesImport): Promise<Imported> {
  const imported: Imported = { written: 0, equal: 0, kept: 0, leased: 0 };
  const parts = batches(linesToStore(options, imported), {
    bytesOf: ({ key, value }) => key.byteLength + value.byteLength,
    // A transaction writes a key only once.
    conflicts: ({ key }, part) => part.some((line) => equalBytes(line.key, key)),
  });
  let greatest: Uint8Array = new Uint8Array(0);
  let earlier: Promise<unknown> = Promise.resolve();
  const storePart = async (part: readonly NumberedLine[]): Promise<void> => {
    for (const outcome of await writeGuarded(part, (lines) => store(options, lines)))
      imported[outcome] += 1;
    options.progress(imported);
  };
  await atOnce(parts, transactionsAtOnce, (part) => {
    // A part that may repeat a key waits for the earlier ones, so that the order of the lines decides.
    const keys = part.map(({ key }) => key).sort(compareKeys);
    const mayRepeat = compareKeys(keys[0], greatest) <= 0;
    greatest = keys.reduce((a, b) => (compareKeys(a, b) < 0 ? b : a), greatest);
    const stored = mayRepeat ? earlier.then(() => storePart(part)) : storePart(part);
    earlier = Promise.all([earlier, stored]).then(() => undefined);
    earlier.catch(() => undefined);
    return stored;
  });
  return imported;
}

async function* linesToStore(
  { name, lines }: LinesImport,
  imported: Imported,
): AsyncIterable<NumberedLine> {
  let number = 0;
  /** Undefined: there was no line yet. */
  let hasEnded: boolean | undefined;
  for await (const text of lines) {
    number += 1;
    if (text.trim() === noKeysLine) hasEnded ??= true;
    if (['', noKeysLine].includes(text.trim())) continue;
    const line = { ...parsedLine(text, `${name}, line ${number}`), number };
    hasEnded = line.more !== true;
    if (line.lease === undefined || line.secondsLeft !== undefined) yield line;
    else imported.leased += 1;
  }
  if (hasEnded === undefined) throw wrong(`${name} is empty: export it again`);
  if (!hasEnded)
    throw wrong(
      `${name} is cut after line ${number}, so later keys are missing: export it again. If you have chosen these lines, remove "more" from the last one`,
    );
}

function parsedLine(text: string, place: string): KeyLine {
  try {
    return parseLine(text);
  } catch (thrown) {
    const { reason, message } = KeychainError.from(thrown);
    throw new KeychainError(reason, `${place}: ${message}`, {}, thrown);
  }
}

type Outcome = 'written' | 'equal' | 'kept';

async function store(
  { client, name, overwrite }: LinesImport,
  part: readonly NumberedLine[],
): Promise<readonly Outcome[]> {
  try {
    const outcomes = await create(client, part);
    const others = part.filter((_, at) => outcomes[at] === 'kept');
    if (!overwrite || others.length === 0) return outcomes;
    const puts = others.map(putOf);
    await client.txn({ success: puts }, { timeoutMs });
    return outcomes.map((outcome) => (outcome === 'kept' ? 'written' : outcome));
  } catch (thrown) {
    const { reason, status, message, metadata } = KeychainError.from(thrown);
    const [first, last] = [part[0]?.number, part.at(-1)?.number];
    const where = first === last ? `line ${first}` : `lines ${first} to ${last}`;
    const before = status === 'INVALID_ARGUMENT' ? 'change the line or the limit, and ' : '';
    const remedy = `${before}import it again, which writes only what is missing`;
    throw new KeychainError(reason, `${name}, ${where}: ${message}; ${remedy}`, metadata);
  }
}

function putOf({ key, value, secondsLeft }: KeyLine): TxnStep {
  return { put: key, value, ...(secondsLeft !== undefined && { ttlSeconds: secondsLeft }) };
}

/** Writes the keys that are absent. */
async function create(
  client: LinesImport['client'],
  part: readonly NumberedLine[],
): Promise<readonly Outcome[]> {
  const steps = part.map((line) => ({
    txn: {
      compare: [{ key: line.key, version: 0 }],
      success: [putOf(line)],
      failure: [{ get: line.key }],
    },
  }));
  const { results } = await client.txn({ success: steps }, { timeoutMs });
  return part.map(({ value }, i) => {
    const { succeeded = false, results: found = [] } = results[i]?.txn ?? {};
    if (succeeded) return 'written';
    return equalBytes(found[0]?.object?.value ?? value, value) ? 'equal' : 'kept';
  });
}

const text = Type.Optional(Type.String());
/** Comments, and the numbers that the store assigns itself. */
const ignored = Type.Optional(Type.Unknown());
const Line = Type.Object(
  {
    key: text,
    keyBase64: text,
    value: text,
    valueBase64: text,
    // Other programs write null, "", "0" or 0 for a key without a lease.
    lease: Type.Optional(Type.Union([Type.String(), Type.Null(), Type.Number()])),
    secondsLeft: Type.Optional(Type.Integer({ minimum: 1 })),
    more: Type.Optional(Type.Literal(true)),
    revision: ignored,
    createRevision: ignored,
    version: ignored,
    comment: ignored,
    '//': ignored,
  },
  { additionalProperties: false },
);

interface ForeignFormat {
  readonly matches: (line: Readonly<Record<string, unknown>>) => boolean;
  readonly refusal: string;
}

const ofEtcd = `{keyBase64: .key, valueBase64: (.value // ""), lease}`;
const ofConsul = `{key, valueBase64: (.value // "")}`;

/** Their lines look like ours, and would store the base64 text. */
const foreignFormats: readonly ForeignFormat[] = [
  {
    // `export` writes these three as numbers; `get -o json` and the HTTP API write them as text.
    matches: ({ revision, createRevision, version }) =>
      [revision, createRevision, version].every((each) => typeof each === 'string'),
    refusal:
      'this is the output of `get -o json`, whose keys and values are base64: import the output of `export`',
  },
  {
    matches: ({ flags }) => typeof flags === 'number',
    refusal: `this is an export of Consul, whose values are base64: convert it with jq -c '${ofConsul}'`,
  },
  {
    matches: ({ header }) => header !== undefined && 'cluster_id' in Object(header),
    refusal: `this is the output of \`etcdctl get -w json\`: use import --from-etcd, or convert it with jq -c '.kvs[] | ${ofEtcd}'`,
  },
  {
    matches: (line) => 'mod_revision' in line,
    refusal: `this is a key of \`etcdctl get -w json\`, in base64: use import --from-etcd, or convert it with jq -c '${ofEtcd}'`,
  },
];

/** Throws KeychainError BAD_REQUEST. */
export function parseLine(json: string): KeyLine {
  if (json.trimStart().startsWith('[')) {
    throw wrong(
      `this is a JSON array, and each line must hold one object: convert it with jq -c '.[]', or the output of \`consul kv export\` with jq -c '.[] | ${ofConsul}'`,
    );
  }
  const parsed = parseJson(json, { isLine: true, hint: '; each line holds one whole object' });
  const foreign = foreignFormats.find(({ matches }) => matches(Object(parsed)));
  if (foreign !== undefined) throw wrong(foreign.refusal);
  const line = checked(Line, parsed);
  const key = bytesOf('key', line.key, line.keyBase64);
  if (key.byteLength === 0) throw wrong('the key is empty: a key has at least one byte');
  const lease = line.lease && line.lease !== '0' ? String(line.lease) : undefined;
  const { secondsLeft, more } = line;
  return { key, value: bytesOf('value', line.value, line.valueBase64), lease, secondsLeft, more };
}

function bytesOf(name: string, text?: string, base64?: string): Uint8Array {
  if (text !== undefined && base64 === undefined) return Buffer.from(text);
  if (text !== undefined || base64 === undefined) {
    throw wrong(`one of ${name} and ${name}Base64 is wanted`);
  }
  const bytes = Buffer.from(base64, 'base64');
  if (bytes.toString('base64') !== base64) throw wrong(`${name}Base64: this is no base64`);
  return bytes;
}

function wrong(message: string): KeychainError {
  return new KeychainError('BAD_REQUEST', message);
}
