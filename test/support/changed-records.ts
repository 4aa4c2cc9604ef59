import { KeyValue } from '../../src/gen/mvccpb/kv.js';
import { seal, unseal } from '../../src/log/engine/record.js';
import { openEngine } from '../../src/log/engine/rocks-engine.js';
import { newestRecordOf } from '../log-tools/support.js';

export type Change = (record: Uint8Array, stored: Uint8Array) => Uint8Array;

/** Another value, with a valid checksum. */
export const alter: Change = (record, stored) => {
  const object = KeyValue.decode(unseal(record, stored));
  return seal(record, KeyValue.encode({ ...object, value: Buffer.from('altered') }).finish());
};

export const flip: Change = (_, stored) => stored.map((byte, i) => (i === 3 ? byte ^ 0xff : byte));

/** Changes what is stored under a key at a node that doesn't run. */
export async function change(dataDir: string, key: string, by: Change): Promise<void> {
  const record = await newestRecordOf(dataDir, key);
  const engine = await openEngine(dataDir);
  const value = by(record, (await engine.get(record)) ?? new Uint8Array(0));
  await engine.write([{ type: 'put', key: record, value }], { sync: true });
  await engine.close();
}
