import t from 'tap';
import { VersionLoader } from '../../../src/copy/backup/version-loader.js';
import { del, put, type WriteOp } from '../../../src/log/engine/engine.js';

/** A capital letter deletes its key. */
async function callsFor(parts: readonly string[], value: Buffer): Promise<string[]> {
  const calls: string[] = [];
  const letterOf = ({ type, key }: WriteOp) => (type === 'put' ? `${key}` : `${key}`.toUpperCase());
  const opOf = (letter: string) =>
    letter < 'a' ? del(Buffer.from(letter.toLowerCase())) : put(Buffer.from(letter), value);
  const loader = new VersionLoader({
    load: (ops) => calls.push(`load ${ops.map(letterOf).join('')}`),
    write: (ops) => calls.push(`record ${ops.map(letterOf).join('')}`),
    settled: async () => {},
  });
  for (const part of parts) await loader.add([...part].map(opOf));
  await loader.endRun();
  return calls;
}

t.test('changes of earlier keys follow the run, in their order', async (t) => {
  t.same(await callsFor(['ab', 'Ba', 'cbd'], Buffer.of(1)), ['load ab', 'load cd', 'record Bab']);
});

t.test('too many changes of earlier keys end the run', async (t) => {
  const calls = await callsFor(['c', 'ab', 'Ad'], Buffer.alloc(9 << 20));
  t.same(calls, ['load c', 'record ab', 'record Ad']);
});
