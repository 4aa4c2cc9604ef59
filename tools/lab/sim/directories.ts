import { basename, dirname } from 'node:path';
import { DataFolder, type Disposal, readIdentity } from '../../../src/log/directory/data-folder.js';
import { BlobEngine, type BlobOptions } from '../../../src/log/engine/blob-engine.js';
import type { StorageEngine } from '../../../src/log/engine/engine.js';
import { isBlankStore } from '../../../src/server/admission.js';
import type { Directories } from '../../../src/server/host.js';
import { MemoryEngine } from '../base/memory-engine.js';
import { FileSystem } from './file-system.js';
import type { Machine, Place, PlaceKind } from './machine.js';
import type { SimProcess } from './process.js';

/** Most versions go to blob files, and a file has a few of them. */
const tinyBlobs: BlobOptions = { valueBytesMin: 20, batchBytesMin: 0, fileBytes: 200 };

/** The disk of a machine as one of its processes sees it. A server has the directories `ID/coordinator` and `ID/node`. */
export function directoriesOf(machine: Machine, process: SimProcess): Directories & Disposal {
  const { random } = process;
  const placeOf = (dir: string): Place => machine.role(basename(dir) as PlaceKind);
  // A copy answers at once, and no fault hits it.
  const copyOf = (dir: string): MemoryEngine => placeOf(dir).disk?.copy() ?? new MemoryEngine();
  // The code of a dead process may still run, and must change no disk.
  const filesOf = (dir: string): FileSystem =>
    process.isDead ? new FileSystem(dir, () => 0) : placeOf(dir).fileSystem;
  return {
    open: (kind, dir, id, keepsId) => {
      const place = machine.role(kind);
      const engine = place.disk ?? machine.newStore(place);
      const openEngine = async (): Promise<StorageEngine> =>
        kind === 'node'
          ? BlobEngine.open(engine, machine.hasBlobs ? tinyBlobs : undefined)
          : engine;
      return DataFolder.open({ dir, kind, id, keepsId, random, openEngine });
    },
    hasStore: async (dir) => (await readIdentity(copyOf(dir))) !== undefined,
    ownerOf: async () => undefined,
    dropBlank: async (dir) => {
      const coordinator = machine.role('coordinator');
      if (await isBlankStore(copyOf(dir))) coordinator.disk = machine.newStore(coordinator);
    },
    watch: () => () => undefined,
    copiesIn: async (dir) => filesOf(dir).copies,
    setAside: async (dir, record) => {
      machine.onStoreMove?.();
      const place = placeOf(dir);
      // The store of a coordinator is always small.
      const fillsDisk = record.reason === 'damaged' && place.kind === 'node' && random.chance(0.5);
      return filesOf(dir).setAside(
        { ...record, dir, rotten: place.rotten === true, store: machine.copyStore(place) },
        fillsDisk,
      );
    },
    deleteCopy: async (copy) => void filesOf(dirname(copy)).takeCopy(copy),
    restoreAtNextOpen: async (dir, copy) => {
      const former = filesOf(dir).takeCopy(copy);
      if (former !== undefined)
        Object.assign(placeOf(dir), { disk: former.store, rotten: former.rotten });
    },
    storeBytes: () => 0,
    emptyAtNextOpen: async (dir, keep) => {
      machine.onStoreMove?.();
      await placeOf(dir).disk?.clear(keep);
    },
    checkRoomForCopy: async () => undefined,
  };
}
