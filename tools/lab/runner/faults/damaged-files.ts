import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { SeededRandom } from '../../base/seeded-random.js';

export const damageKinds = ['flipped bit', 'zeroed page', 'cut file', 'missing file'] as const;
export type DamageKind = (typeof damageKinds)[number];

const pageBytes = 4_096;
/** Files of either product that hold records. They are drawn more often than options, locks and the like. */
const holdsRecords = /(\.(log|sst|ldb|wal|snap)|(MANIFEST|values)-\d+|\/db)$/;

/** Damages one file below a directory, and says how. Copies that were set aside are not drawn. */
export function damageFile(dir: string, kind: DamageKind, random: SeededRandom): string {
  const names = readdirSync(dir, { recursive: true, encoding: 'utf8' })
    .sort()
    .filter((name) => {
      const found = statSync(join(dir, name));
      return (
        found.isFile() && !name.includes('set-aside') && (found.size > 0 || kind === 'missing file')
      );
    });
  const name = random.pick(
    names.flatMap((it) => Array<string>(holdsRecords.test(it) ? 5 : 1).fill(it)),
  );
  const file = join(dir, name);
  if (kind === 'missing file') {
    rmSync(file);
    return `${name} is missing`;
  }
  const bytes = readFileSync(file);
  // etcd allocates its write-ahead log in advance.
  const used = Math.max(1, bytes.findLastIndex((byte) => byte !== 0) + 1);
  // Half of the cuts take only the last bytes.
  const isNearEnd = kind === 'cut file' && random.chance(0.5);
  const at = isNearEnd ? used - 1 - random.int(Math.min(used, 16)) : random.int(used);
  const page = at - (at % pageBytes);
  if (kind === 'flipped bit') bytes.writeUInt8(bytes.readUInt8(at) ^ (1 << random.int(8)), at);
  if (kind === 'zeroed page') bytes.fill(0, page, Math.min(bytes.length, page + pageBytes));
  // A table may have a second name in a copy that was set aside.
  rmSync(file);
  writeFileSync(file, kind === 'cut file' ? bytes.subarray(0, at) : bytes);
  return `${kind} at byte ${at} of ${used} in ${name}`;
}
