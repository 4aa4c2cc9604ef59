/** npm run docs: writes docs/reference, and the memory table of docs/limits.md, from the code. */

import { readFile, writeFile } from 'node:fs/promises';
import { program } from '../../src/cmd/program.js';
import { limitsPage, withMemoryTable } from '../../tools/docs/memory.js';
import { referenceDir, referencePages } from '../../tools/docs/reference.js';

for (const [file, pageOf] of Object.entries(referencePages)) {
  await writeFile(new URL(file, referenceDir), await pageOf(program()));
}
await writeFile(limitsPage, withMemoryTable(await readFile(limitsPage, 'utf8')));
