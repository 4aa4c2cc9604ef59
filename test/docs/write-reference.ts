/** npm run docs: writes docs/reference, the table of problems, and the diagram of a server's life, from the code. */

import { readFile, writeFile } from 'node:fs/promises';
import { program } from '../../src/cmd/program.js';
import { architecturePage, withLifeDiagram } from '../../tools/docs/life.js';
import { statusPage, withProblemTable } from '../../tools/docs/problems.js';
import { referenceDir, referencePages } from '../../tools/docs/reference.js';

for (const [file, pageOf] of Object.entries(referencePages)) {
  await writeFile(new URL(file, referenceDir), await pageOf(program()));
}
await writeFile(statusPage, withProblemTable(await readFile(statusPage, 'utf8')));
await writeFile(architecturePage, withLifeDiagram(await readFile(architecturePage, 'utf8')));
