/* A program that reads a whole store and prints its content, or the damage that it finds. For damage.test.ts. */
import { KeychainError } from '../../../src/base/errors.js';
import { metaKey } from '../../../src/log/engine/keys.js';
import { RocksEngine } from '../../../src/log/engine/rocks-engine.js';
import { origin } from '../../../src/log/event-log.js';
import { openLog } from '../../../src/log/open-log.js';
import { all, blocks, text } from '../support.js';

async function read(dir: string): Promise<string> {
  const engine = await RocksEngine.open(dir);
  const { log, records, damage } = await openLog({ engine, fatal: say });
  if (damage !== undefined) return `${damage.kind}: ${damage.message}`;
  const found = await all(log.read(origin));
  const vote = await records.get(metaKey('vote'));
  const wanted = blocks(origin, found.length);
  const wrong = found.findIndex((b, i) => Buffer.compare(b.bytes, wanted[i]?.bytes ?? b.bytes));
  await engine.close();
  return `${found.length} blocks, vote: ${text(vote ?? new Uint8Array(0))}${wrong < 0 ? '' : `, wrong: ${wrong}`}`;
}

function say(error: unknown): string {
  const { reason, message } = KeychainError.from(error);
  return `${reason} ${message}`;
}

const [, , dir = ''] = process.argv;
process.stdout.write(`${await read(dir).catch(say)}\n`, () => process.exit(0));
