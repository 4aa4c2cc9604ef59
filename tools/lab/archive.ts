/*
 * Prints what an archive costs and saves, in a folder and in SeaweedFS (`weed` on the PATH, or $WEED):
 * node dist/tools/lab/archive.js [--only folder|s3] [--rounds 3]. Exit code 1 if a goal is missed.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { printRow, printTable } from '../bench/report.js';
import { useArchiveKey } from './archive/servers.js';
import { bucketStore, folderStore, measure, type Store } from './archive/table.js';
import { startS3Server } from './programs/s3-server.js';

const { values } = parseArgs({
  options: { only: { type: 'string' }, rounds: { type: 'string', default: '3' } },
});
const dir = mkdtempSync(join(tmpdir(), 'keychaindb-archive-'));
const sizes = { rounds: Number(values.rounds), roundMs: 2_000, keys: 100_000, segments: 3_600 };
const options = { ...sizes, dir, archiveKeyFile: useArchiveKey(dir) };

async function print(title: string, store: Store): Promise<void> {
  printTable(title, ['', 'goal', 'measured', '']);
  for await (const { what, goal, measured, isMet } of measure(store, options)) {
    printRow([what, goal, measured, isMet ? 'met' : 'MISSED']);
    if (!isMet) process.exitCode = 1;
  }
}

// SeaweedFS gets ready while the folder is measured.
const s3 = values.only === 'folder' ? undefined : startS3Server(process.env['WEED']);
try {
  if (values.only !== 's3') await print('A folder', folderStore(dir));
  if (s3 !== undefined) await print('SeaweedFS', bucketStore((await s3).pid));
} finally {
  await (await s3)?.stop();
  rmSync(dir, { recursive: true });
}
