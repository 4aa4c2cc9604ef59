/** npm run docs: writes docs/reference from the code. */
import { writeFile } from 'node:fs/promises';
import { referenceDir, referencePages } from './reference.js';

for (const [file, pageOf] of Object.entries(referencePages)) {
  await writeFile(new URL(file, referenceDir), await pageOf());
}
