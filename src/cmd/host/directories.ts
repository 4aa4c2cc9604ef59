import { access, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { systemClock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { systemRandom } from '../../base/random.js';
import {
  checkRoomForCopy,
  DataFolder,
  type Disposal,
  type Identity,
  makeFolder,
  readIdentity,
} from '../../log/directory/data-folder.js';
import { watchFolder } from '../../log/directory/folder-watch.js';
import { copiesIn, deleteCopy, setAside } from '../../log/directory/set-aside.js';
import { storeBytes } from '../../log/engine/disk-space.js';
import { markToEmpty, markToRestore } from '../../log/engine/open-database.js';
import { openEngine, RocksEngine } from '../../log/engine/rocks-engine.js';
import { isBlankStore } from '../../server/admission.js';
import type { Directories } from '../../server/host.js';
import type { Logger } from '../../telemetry/log.js';

/** The data directories on the disks of this machine. */
export const directories: Directories & Disposal = {
  open: async (kind, dir, id, keepsId) => {
    await makeFolder(dir);
    const reserveShare = kind === 'node' ? 15 / 16 : 1 / 16;
    const open = kind === 'node' ? openEngine : RocksEngine.open;
    return DataFolder.open({
      dir,
      kind,
      id,
      keepsId,
      random: systemRandom,
      openEngine: () => open(dir, { reserveShare }),
    });
  },
  hasStore,
  ownerOf,
  dropBlank,
  watch: (dir, gone) => watchFolder(dir, systemClock, gone),
  setAside,
  copiesIn,
  deleteCopy,
  restoreAtNextOpen: markToRestore,
  storeBytes,
  emptyAtNextOpen: markToEmpty,
  checkRoomForCopy,
};

function hasStore(dir: string): Promise<boolean> {
  return access(join(dir, 'store')).then(
    () => true,
    () => false,
  );
}

async function ownerOf(dir: string): Promise<Identity | undefined> {
  if (!(await hasStore(dir))) return undefined;
  const engine = await RocksEngine.open(dir, { readOnly: true });
  try {
    return await readIdentity(engine);
  } finally {
    await engine.close();
  }
}

async function dropBlank(dir: string): Promise<void> {
  const engine = await RocksEngine.open(dir);
  if (!(await isBlankStore(engine).finally(() => engine.close()))) return;
  for (const name of ['store', 'high-water']) {
    await rm(join(dir, name), { recursive: true, force: true });
  }
}

/** The store of a witness has a name of its own, which shows its kind even if it is damaged or emptied. */
export function witnessDirectory(dataDir: string): string {
  return join(dataDir, 'witness');
}

/** V1: rejects with BAD_REQUEST if the data directory is that of a server and the process a witness, or the other way round. */
export async function checkKind(dataDir: string, isWitness: boolean): Promise<void> {
  const ofServer = ['', 'node', 'coordinator'].map((role) => join(dataDir, role));
  const others = isWitness ? ofServer : [witnessDirectory(dataDir)];
  if (!(await Promise.all(others.map(hasStore))).includes(true)) return;
  const [found, flag] = isWitness ? ['server', 'without'] : ['witness', 'with'];
  const message = `the data directory ${dataDir} belongs to a ${found}, and never changes its kind: start it ${flag} --witness, or remove the ${found} (\`keychaindb member remove\`) and use an empty --data-dir. Nothing was changed`;
  throw new KeychainError('BAD_REQUEST', message, { dir: dataDir });
}

const setGroupId = 0o2000;

/**
 * New data directories are private. One that exists keeps its mode: a group may need it, such as that of a backup agent. A directory with
 * the set-group-ID bit is shared on purpose, as by the `fsGroup` of Kubernetes, and the stores in it are private all the same.
 */
export async function warnIfReadable(dir: string, log: Logger): Promise<void> {
  const { mode: bits = 0 } = (await stat(dir).catch(() => undefined)) ?? {};
  const mode = bits & 0o777;
  if ((mode & 0o055) === 0 || (bits & setGroupId) !== 0) return;
  log.warn(
    { dir },
    `other users of this machine can read the data directory ${dir} (mode ${mode.toString(8)}): make it private with chmod 700`,
  );
}
