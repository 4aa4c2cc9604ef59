import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { buildClient } from '../../tools/release/client-folder.js';
import { runProgram } from '../support/commands.js';

const root = fileURLToPath(new URL('../../..', import.meta.url));

for (const name of ['service', 'app'])
  t.test(
    `the example ${name} compiles and passes its test with the packed client, outside the checkout`,
    async (t) => {
      const dir = mkdtempSync(join(tmpdir(), 'keychaindb-example-'));
      t.teardown(() => rmSync(dir, { recursive: true, force: true }));
      const cwd = join(dir, name);
      const run = async (...words: string[]): Promise<string> => {
        const { code, stdout, stderr } = await runProgram(words, { cwd });
        t.equal(code, 0, words.join(' '), { stdout, stderr });
        return stdout.trim();
      };
      cpSync(join(root, 'examples', name), cwd, { recursive: true });
      await buildClient(join(dir, 'client'));
      await run(
        'npm',
        'install',
        '--offline',
        '--no-audit',
        `./${await run('npm', 'pack', '--silent', '../client')}`,
      );
      mkdirSync(join(cwd, 'node_modules/@types'));
      symlinkSync(join(root, 'node_modules/@types/node'), join(cwd, 'node_modules/@types/node'));
      symlinkSync(root, join(cwd, 'node_modules/keychaindb'));
      await run(process.execPath, join(root, 'node_modules/typescript/bin/tsc'), '--strict');
      t.match(await run(process.execPath, '--test', `dist/${name}.test.js`), /pass 1\b/);
    },
  );
