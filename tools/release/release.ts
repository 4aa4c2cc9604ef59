/* Makes the files of a release: npm run release -- --help */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { Command, Option } from 'commander';
import { version } from '../../src/base/version.js';
import { buildDeb } from './debian-package.js';
import { type Architecture, architectures, buildFolder, root } from './release-folder.js';

const all = Object.keys(architectures) as Architecture[];
const program = new Command('npm run release --')
  .addOption(new Option('--arch <name>', 'only for this processor').choices(all))
  .option('--out <dir>', 'an empty or new folder; by default dist/release, which is replaced')
  .option('--unpacked', 'only the content of one tarball, by default for this processor')
  .parse();
const flags = program.opts<{ arch?: Architecture; out?: string; unpacked?: true }>();
const out = resolve(flags.out ?? join(root, 'dist/release'));

function run(command: string, ...args: readonly string[]): string {
  return execFileSync(command, args, { cwd: out, encoding: 'utf8' });
}

function packServer(arch: Architecture): void {
  const name = `keychaindb-${version()}-linux-${arch}`;
  buildFolder(join(out, name), arch);
  run('tar', '-czf', `${name}.tar.gz`, '--sort=name', '--owner=root:0', '--group=root:0', name);
  buildDeb(join(out, name), arch);
  rmSync(join(out, name), { recursive: true });
}

async function packAll(): Promise<void> {
  // Helm would give the chart the name of the npm package.
  run('helm', 'package', join(root, 'packaging/helm'));
  run('mv', `keychaindb-${version()}.tgz`, `keychaindb-chart-${version()}.tgz`);
  const client = join(out, 'client');
  await (await import('./client-folder.js')).buildClient(client);
  run('npm', 'pack', '--loglevel=error', '--ignore-scripts', root, client);
  rmSync(client, { recursive: true });
  for (const arch of flags.arch ? [flags.arch] : all) packServer(arch);
  writeFileSync(join(out, 'SHA256SUMS'), run('sha256sum', ...readdirSync(out)));
  for (const file of readdirSync(out).map((name) => join(out, name)))
    process.stdout.write(`${(statSync(file).size / 1e6).toFixed(1).padStart(5)} MB  ${file}\n`);
}

const needed = flags.unpacked ? ['tar'] : ['tar', 'dpkg-deb', 'helm', 'sha256sum'];
const missing = needed.filter((name) => spawnSync(name, ['--help']).error !== undefined);
if (missing.length > 0) program.error(`a release needs ${missing.join(' and ')} on the PATH`);
if (flags.out === undefined) rmSync(out, { recursive: true, force: true });
if (existsSync(out) && readdirSync(out).length > 0)
  program.error(`${out} is not empty: name another folder with --out`);
process.umask(0o022);
mkdirSync(out, { recursive: true });
if (flags.unpacked) {
  const arch = flags.arch ?? all.find((name) => name === process.arch);
  buildFolder(out, arch ?? program.error(`there is no release for ${process.arch}: use --arch`));
} else await packAll();
