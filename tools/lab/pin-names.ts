/* Adds new names to the pinned ones, and never takes one away: node dist/tools/lab/pin-names.js */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { lastingNames, pinnedFile, pinnedNames } from './source/lasting-names.js';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const names = new Set([...pinnedNames(root), ...lastingNames(root)]);
writeFileSync(join(root, pinnedFile), `${[...names].sort().join('\n')}\n`);
