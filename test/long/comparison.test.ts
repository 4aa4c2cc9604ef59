/* `npm run bench` at a tiny scale. Its figures mean nothing here: the test checks that every table is complete. */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import t from 'tap';
import { documentAt } from '../support/manual-pages.js';
import { needs, programPath } from '../support/programs.js';
import { root } from '../support/release-builds.js';

const tiny = ['--keys=4000,5000', '--data-mb=5', '--rounds=1', '--seconds=0.2', '--warm-up=0'];

/** Rejects if a row has failed. */
async function bench(...flags: readonly string[]): Promise<string> {
  const args = [join(root, 'dist/tools/bench/main.js'), ...tiny, ...flags];
  const env = { ...process.env, ETCD: programPath('etcd') };
  return (await promisify(execFile)(process.execPath, args, { env })).stdout;
}

/** The lines of all tables, with N for each number. A figure that is NaN or infinite stays as it is. */
function shapeOf(text: string): readonly string[] {
  const rows = text.split('\n').filter((line) => /^\|.*[a-z]/.test(line));
  return rows.map((row) => row.replace(/\d[\d,.]*/g, 'N'));
}

t.test(
  'the comparison prints the tables of docs/performance.md',
  needs('etcd', 'go'),
  async (t) => {
    const printed = await bench();
    // The later sections name their own methods.
    const [page = ''] = documentAt('docs/performance.md').split('## Why reads are fast');
    t.match(printed, /on Node [\d.]+, beside etcd 3\.[\d.]+, on \d+ cores/);
    const withFigures = shapeOf(page).filter((row) => /\| (N|ratio) \|/.test(row));
    // The page has only a sentence on the control.
    const [tables = '', control = ''] = printed.split('### Control');
    t.same(shapeOf(tables).toSorted(), withFigures.toSorted());
    t.equal(shapeOf(control).length, 4);
  },
);

t.test('it runs a single table beside another checkout', needs('etcd', 'go'), async (t) => {
  const printed = await bench('--rows=large', `--beside=${root}`);
  t.same(printed.match(/^### .*/gm), ['### One server with 500 values of 10,000 bytes']);
  t.match(printed, '| KeychainDB | other build |');
  t.ok(shapeOf(printed).includes('| join of an empty server, s | N | N | N (N to N) |'));
});
