/* Builds our Dockerfile with buildah, and describes its containers for runc. Needs root, and no daemon. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { nodeVersion, root } from '../../release/release-folder.js';
import type { Command } from '../processes/containers.js';

export interface Image {
  readonly rootfs: string;
  readonly config: {
    readonly Env: readonly string[];
    readonly Entrypoint: readonly string[];
    readonly WorkingDir: string;
    readonly User: string;
  };
}

/** No image is pulled. The two bases are made of this machine's programs, and only the first one has Node and libatomic. Packages come from npm's cache. */
const buildScript = `
  npm cache add --prefer-offline "$NODE_PACKAGE"
  b() { unshare --net buildah --root "$PWD/storage" --runroot "$PWD/state" --storage-driver overlay "$@"; }
  base() {
    container=$(b from scratch)
    b add --quiet "$container" base /
    b config --env PATH=/usr/local/bin:/usr/bin:/bin "$container"
    b commit --quiet --rm "$container" "$1"
  }
  libraries=base/usr/lib/$(uname -m)-linux-gnu
  mkdir -p $libraries base/bin base/etc base/root base/tmp base/usr/bin base/usr/local/bin base/usr/local/etc
  for name in sh env readlink dirname mkdir ln chown chmod touch cp mv find head tar gzip; do cp "$(command -v $name)" base/usr/bin; done
  ln -s ../usr/bin/sh base/bin/sh
  needed=$(ldd base/usr/bin/* "$NODE" "$CHECKOUT"/node_modules/@node-rs/*/*.node | grep -o '[[:space:]]/[^ ]*' | sort -u)
  cp --parents $(echo "$needed" | grep /ld-linux) base
  cp $(echo "$needed" | grep -v /libatomic) $libraries
  echo root:x:0:0::/root:/bin/sh > base/etc/passwd
  base "$FINAL_BASE"
  cp "$NODE" base/usr/local/bin/node
  cp $(echo "$needed" | grep /libatomic) $libraries
  cp -rL "$(dirname "$(readlink -f "$(command -v npm)")")/.." base/usr/local/npm
  ln -s ../npm/bin/npm-cli.js base/usr/local/bin/npm
  printf 'offline=true\\nregistry=%s\\n' "$(npm config get registry)" > base/usr/local/etc/npmrc
  base "$BUILD_BASE"
  b bud --pull-never --runtime runc --network host -v "$(npm config get cache)/_cacache:/root/.npm/_cacache:O" \\
    --ignorefile "$DOCKERFILE.dockerignore" -f "$DOCKERFILE" -t keychaindb "$CHECKOUT"
  b inspect --type image keychaindb > image.json
  cp -a "$(b mount "$(b from --pull-never keychaindb)")" rootfs`;

/** @param dir an empty folder */
export function buildImage(dir: string): Image {
  const dockerfile = join(root, 'packaging/docker/Dockerfile');
  const [buildBase, finalBase] = readFileSync(dockerfile, 'utf8').match(/(?<=^FROM )\S+/gm) ?? [];
  const env = {
    ...process.env,
    NODE: process.execPath,
    NODE_PACKAGE: `node-linux-${process.arch}@${nodeVersion}`,
    CHECKOUT: root,
    DOCKERFILE: dockerfile,
    BUILD_BASE: buildBase,
    FINAL_BASE: finalBase,
  };
  // The mounts of buildah end with this namespace.
  execFileSync('unshare', ['--mount', 'sh', '-ec', buildScript], { cwd: dir, env, stdio: 'pipe' });
  const { config } = JSON.parse(readFileSync(join(dir, 'image.json'), 'utf8')).OCIv1;
  return { rootfs: join(dir, 'rootfs'), config };
}

export interface Confinement {
  readonly user: {
    readonly uid: number;
    readonly gid: number;
    readonly additionalGids: readonly number[];
  };
  readonly memoryBytes: number;
  /** The file of a network namespace. */
  readonly network: string;
}

/** The config.json of a container with a read-only root and no capabilities. Its cgroup lies below that of the caller. */
export function runtimeSpec(
  { rootfs, config }: Image,
  command: Command,
  { user, memoryBytes, network }: Confinement,
): object {
  const binds = (mode: string, all: Command['volumes'] = {}) =>
    Object.entries(all).map(([destination, source]) => ({
      destination,
      source,
      options: ['bind', mode],
    }));
  return {
    ociVersion: '1.0.2',
    root: { path: rootfs, readonly: true },
    process: {
      user,
      args: [...config.Entrypoint, ...command.words.slice(1)],
      env: [...config.Env, ...Object.entries(command.env ?? {}).map((pair) => pair.join('='))],
      cwd: config.WorkingDir,
      capabilities: {},
      noNewPrivileges: true,
    },
    mounts: [
      { destination: '/proc', type: 'proc', source: 'proc' },
      { destination: '/dev', type: 'tmpfs', source: 'tmpfs', options: ['mode=755'] },
      // Node reads its memory limit here.
      { destination: '/sys/fs/cgroup', type: 'cgroup', source: 'cgroup', options: ['ro'] },
      ...binds('rw', command.volumes),
      ...binds('ro', command.readOnly),
    ],
    linux: {
      resources: { memory: { limit: memoryBytes } },
      namespaces: [
        ...['pid', 'ipc', 'uts', 'mount', 'cgroup'].map((type) => ({ type })),
        { type: 'network', path: network },
      ],
    },
  };
}
