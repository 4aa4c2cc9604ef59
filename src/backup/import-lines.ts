import { equalBytes, toMapKey } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import type { KeychainClient } from '../client/keychain-client.js';
import { atOnce } from '../import/at-once.js';
import { type KeyLine, parseLine } from './parse-line.js';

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
  /** That belonged to a lease: their clients write them again. */
  leased: number;
}

interface NumberedLine extends KeyLine {
  readonly number: number;
}

/** Keys in a transaction, and bytes of them. */
const keysMax = 128;
const bytesMax = 1 << 20;
const transactionsAtOnce = 8;
const timeoutMs = 60_000;

/**
 * Stores the keys of all lines. Keys with the same value are not written, so the same import may run again after an
 * interruption. Errors name the line; the lines before it are imported.
 */
export async function importLines(options: LinesImport): Promise<Imported> {
  const imported: Imported = { written: 0, equal: 0, kept: 0, leased: 0 };
  await atOnce(partsOf(options, imported), transactionsAtOnce, async (part) => {
    await store(options, part, imported);
    options.progress(imported);
  });
  return imported;
}

async function* partsOf(
  { name, lines }: LinesImport,
  imported: Imported,
): AsyncIterable<readonly NumberedLine[]> {
  let part: NumberedLine[] = [];
  let names = new Set<string>();
  let [number, bytes] = [0, 0];
  try {
    for await (const text of lines) {
      number += 1;
      if (text.trim() === '') continue;
      const line = { ...parsedLine(text, `${name}, line ${number}`), number };
      if (line.lease !== undefined) {
        imported.leased += 1;
        continue;
      }
      const size = line.key.byteLength + line.value.byteLength;
      const isFull = part.length === keysMax || bytes + size > bytesMax;
      // A transaction writes a key only once.
      if (part.length > 0 && (isFull || names.has(toMapKey(line.key)))) {
        yield part;
        [part, names, bytes] = [[], new Set(), 0];
      }
      part.push(line);
      names.add(toMapKey(line.key));
      bytes += size;
    }
  } catch (thrown) {
    // The lines before the wrong one are good.
    if (part.length > 0) yield part;
    throw thrown;
  }
  if (part.length > 0) yield part;
}

function parsedLine(text: string, place: string): KeyLine {
  try {
    return parseLine(text);
  } catch (thrown) {
    const { reason, message } = KeychainError.from(thrown);
    throw new KeychainError(reason, `${place}: ${message}`, {}, thrown);
  }
}

async function store(
  { client, name, overwrite }: LinesImport,
  part: readonly NumberedLine[],
  imported: Imported,
): Promise<void> {
  try {
    const others = await create(client, part, imported);
    if (!overwrite) imported.kept += others.length;
    else if (others.length > 0) {
      const puts = others.map(({ key, value }) => ({ put: key, value }));
      await client.txn({ success: puts }, { timeoutMs });
      imported.written += others.length;
    }
  } catch (thrown) {
    const { reason, message, metadata } = KeychainError.from(thrown);
    const [first, last] = [part[0]?.number, part.at(-1)?.number];
    const where = `${name}, lines ${first} to ${last}: ${message}`;
    throw new KeychainError(
      reason,
      `${where}; import it again, which writes only what is missing`,
      metadata,
    );
  }
}

/** Writes the keys that are absent. Returns the lines of keys that have another value. */
async function create(
  client: LinesImport['client'],
  part: readonly NumberedLine[],
  imported: Imported,
): Promise<readonly NumberedLine[]> {
  const steps = part.map(({ key, value }) => ({
    txn: {
      compare: [{ key, version: 0 }],
      success: [{ put: key, value }],
      failure: [{ get: key }],
    },
  }));
  const { results } = await client.txn({ success: steps }, { timeoutMs });
  return part.filter(({ value }, i) => {
    const { succeeded = false, results: found = [] } = results[i]?.txn ?? {};
    const isEqual = !succeeded && equalBytes(found[0]?.object?.value ?? value, value);
    if (succeeded) imported.written += 1;
    else if (isEqual) imported.equal += 1;
    return !succeeded && !isEqual;
  });
}
