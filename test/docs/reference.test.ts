import { readdirSync, readFileSync } from 'node:fs';
import t from 'tap';
import { program } from '../../src/cmd/program.js';
import { architecturePage, withLifeDiagram } from '../../tools/docs/life.js';
import { referenceDir, referencePages } from '../../tools/docs/reference.js';

t.test('docs/reference has only generated pages', async (t) => {
  t.strictSame(readdirSync(referenceDir).sort(), Object.keys(referencePages));
});

for (const [file, pageOf] of Object.entries(referencePages)) {
  t.test(`docs/reference/${file} matches the code`, async (t) => {
    const written = readFileSync(new URL(file, referenceDir), 'utf8');
    t.equal(written, await pageOf(program()), 'if not, run `npm run docs`');
  });
}

t.test("docs/architecture.md shows the transitions of a server's life", async (t) => {
  const page = readFileSync(architecturePage, 'utf8');
  t.equal(page, withLifeDiagram(page), 'if not, run `npm run docs`');
});
