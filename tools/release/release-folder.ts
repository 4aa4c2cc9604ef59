/* The files of a release with Node inside. The tarball, the .deb and the image hold this folder. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { makeCodeCaches } from './code-cache.js';
import { noticesOf } from './notices.js';

export const root = fileURLToPath(new URL('../../..', import.meta.url));

export const nodeVersion = '26.15.1';
/** `npm view node-linux-ARCH@VERSION dist.integrity` prints the checksum of a Node. */
export const architectures = {
  x64: {
    debian: 'amd64',
    nodeChecksum:
      'sha512-82fwYN3CqtVzekJVN9X42nvUc15qwR7kfgT0+njmxH/edUbwyqicOE+8pZ0CMxFqb1lZRi6kUjpoN7JQ5fkmLQ==',
  },
  arm64: {
    debian: 'arm64',
    nodeChecksum:
      'sha512-NK7EaNKQmgpHGI3bk48eZsXdgLUlg5Bj3kFw0xZqdDcNnZqlIZzcmUeR9NmMTIanFSIpVzrcTi9zOzfdFoyxFQ==',
  },
} as const;
export type Architecture = keyof typeof architectures;

/** Code that is compiled into the bindings. RocksDB offers two licences, and we take it under Apache's. */
const nativeLicences = {
  RocksDB: 'rocksdb/deps/rocksdb/rocksdb/LICENSE.Apache',
  'LevelDB, in RocksDB': 'rocksdb/deps/rocksdb/rocksdb/LICENSE.leveldb',
  'Snappy, in RocksDB': 'rocksdb/deps/snappy/snappy-1.1.7/COPYING',
  LevelDB: 'classic-level/deps/leveldb/leveldb-1.20/LICENSE',
  'Snappy, in LevelDB': 'classic-level/deps/snappy/snappy/COPYING',
};

const read = (file: string): string => readFileSync(join(root, file), 'utf8');

/** Makes the folder from the built checkout. npm fetches Node and the native packages, unless its cache has them. */
export function buildFolder(folder: string, arch: Architecture): void {
  const packages = packageFiles(arch);
  for (const file of [...ownFiles(), ...packages]) {
    mkdirSync(dirname(join(folder, file)), { recursive: true });
    copyFileSync(join(root, file), join(folder, file));
  }
  unpackNode(join(folder, 'runtime'), arch);
  unpackBinaries(folder, arch);
  // The checkout may have been built with another Node. One for another processor can't run here.
  if (process.platform === 'linux' && process.arch === arch)
    makeCodeCaches(join(folder, 'runtime/node'), folder);
  const notices = [
    '# Software in this release\n',
    `## Node.js ${nodeVersion}\n\n${readFileSync(join(folder, 'runtime/LICENSE'), 'utf8')}`,
    ...Object.entries(nativeLicences).map(
      ([name, file]) => `## ${name}\n\n${read(`node_modules/${file}`)}`,
    ),
    // The package of a binary has no licence file: the package that loads it has.
    noticesOf(packages.map((file) => join(root, file))),
    `# Software in the web console\n\n${read('dist/src/console/page/licences.txt')}`,
  ];
  writeFileSync(join(folder, 'NOTICES.md'), notices.join('\n'));
  // The checkout may be private, and a service runs as another user.
  execFileSync('chmod', ['-R', 'u=rwX,go=rX', folder]);
}

/** The files of the npm package without types, and the launcher. */
function ownFiles(): readonly string[] {
  const words = ['pack', '--dry-run', '--json', '--ignore-scripts'];
  const listing = execFileSync('npm', words, { cwd: root, encoding: 'utf8' });
  const [{ files }] = JSON.parse(listing) as [{ files: readonly { path: string }[] }];
  return ['keychaindb', ...files.map(({ path }) => path).filter((path) => !path.endsWith('.d.ts'))];
}

interface LockedPackage {
  readonly version: string;
  readonly integrity: string;
  readonly dev?: boolean;
  /** Only the package of a binary names processors. */
  readonly cpu?: readonly string[];
}

/** The production dependencies, each with its path in the checkout. */
function lockedPackages(): readonly (readonly [string, LockedPackage])[] {
  const { packages } = JSON.parse(read('package-lock.json')) as {
    packages: Record<string, LockedPackage>;
  };
  return Object.entries(packages).filter(([path, { dev }]) => path !== '' && !dev);
}

/** The client loads modules and not a bundle, so a release has every production dependency. */
function packageFiles(arch: Architecture): readonly string[] {
  const unused = new RegExp(
    `(\\.(map|[cm]?ts|musl\\.node)|/(README|CHANGELOG)\\.md|/\\.npmignore|/node_modules|/(rocksdb|classic-level)/deps)$|/prebuilds/(?!linux-${arch})`,
  );
  return lockedPackages().flatMap(([path, { cpu }]) => {
    if (cpu) return [];
    if (!existsSync(join(root, path)))
      throw new Error(`${path} is missing: run npm ci --include=optional`);
    return filesAt(path, unused);
  });
}

/** Paths are relative to the checkout. */
function filesAt(path: string, unused: RegExp): readonly string[] {
  if (unused.test(path)) return [];
  if (!statSync(join(root, path)).isDirectory()) return [path];
  return readdirSync(join(root, path)).flatMap((name) => filesAt(join(path, name), unused));
}

function unpackNode(folder: string, arch: Architecture): void {
  const locked = { version: nodeVersion, integrity: architectures[arch].nodeChecksum };
  const only = ['--transform=s,.*/,,', 'package/bin/node', 'package/LICENSE'];
  unpack(folder, `node-linux-${arch}`, locked, only);
}

/** npm installs only the binaries for this machine, so those of a release come from the registry. */
function unpackBinaries(folder: string, arch: Architecture): void {
  for (const [path, locked] of lockedPackages()) {
    if (!path.endsWith(`-linux-${arch}-gnu`)) continue;
    const name = path.replace(/^.*node_modules\//, '');
    unpack(join(folder, path), name, locked, ['--strip-components=1']);
  }
}

/** Fetches a package, checks it against its pinned checksum, and unpacks it into a new folder. */
function unpack(
  cwd: string,
  name: string,
  { version, integrity }: LockedPackage,
  tarWords: readonly string[],
): void {
  mkdirSync(cwd, { recursive: true });
  const words = ['pack', '--loglevel=error', '--prefer-offline', `${name}@${version}`];
  const file = join(cwd, execFileSync('npm', words, { cwd, encoding: 'utf8' }).trim());
  const checksum = `sha512-${createHash('sha512').update(readFileSync(file)).digest('base64')}`;
  if (checksum !== integrity)
    throw new Error(
      `${name} ${version} has the checksum ${checksum}, and not the pinned one: check your npm registry`,
    );
  execFileSync('tar', ['-xzf', file, '--no-same-owner', ...tarWords], { cwd });
  rmSync(file);
}
