/** npm run docs: writes docs/reference, and the memory table of docs/limits.md, from the code. */

import { readFile, writeFile } from 'node:fs/promises';
import { limitsPage, withMemoryTable } from './memory.js';
import { referenceDir, referencePages } from './reference.js';

for (const [file, pageOf] of Object.entries(referencePages)) {
  await writeFile(new URL(file, referenceDir), await pageOf());
}
await writeFile(limitsPage, withMemoryTable(await readFile(limitsPage, 'utf8')));
