import { join } from 'node:path';
import { prepareLevelStore } from '../../../src/log/engine/level-files.js';

/** After `prepare`, a new store in this data folder has the engine. `table` is the ending of its tables. */
export const engines = [
  { name: 'RocksDB', table: '.sst', prepare: (_: string) => Promise.resolve() },
  {
    name: 'LevelDB',
    table: '.ldb',
    prepare: (dir: string) => prepareLevelStore(join(dir, 'store')),
  },
] as const;
