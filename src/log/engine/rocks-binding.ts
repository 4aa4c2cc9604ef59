import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import type { RocksDatabase } from 'rocksdb';
import { KeychainError } from '../../base/errors.js';
import { LevelDatabase, type LevelPackage } from './level-database.js';
import { isLevelStore } from './level-files.js';

/* Chooses the native code for a store (decision 61). Commands that need no store load none. */

type Binding = (location: string) => RocksDatabase;

const require = createRequire(import.meta.url);
const machine = `${process.platform}, ${process.arch}`;

/** A store keeps the engine that made it. Throws BAD_REQUEST if this machine lacks that engine. */
export function databaseAt(location: string): RocksDatabase {
  if (isLevelStore(location)) return leveldb()(location);
  if (!lacksEngine(location)) return bindingOfNewStores()(location);
  const dir = dirname(location);
  throw new KeychainError(
    'BAD_REQUEST',
    `the store in ${dir} was made by RocksDB, which has no binary for this machine (${machine}). It opens on Linux with x64 and glibc`,
    { dir, missingEngine: 'RocksDB' },
  );
}

/** Has RocksDB made this store, and has no binary here? */
export function lacksEngine(location: string): boolean {
  // Either file shows a store of RocksDB, also if the other one is lost.
  const exists = ['CURRENT', 'IDENTITY'].some((name) => existsSync(join(location, name)));
  return exists && !isLevelStore(location) && rocksdb() === undefined;
}

/** RocksDB, or LevelDB where RocksDB has no binary. Throws BAD_REQUEST if neither runs. */
export function bindingOfNewStores(): Binding {
  return rocksdb() ?? leveldb();
}

/** Loads the code for a store that this process may make later, if the machine has any. */
export function holdBindings(): void {
  try {
    bindingOfNewStores();
  } catch {
    // Opening a store reports this.
  }
}

let hasNoRocksdb = false;

function rocksdb(): Binding | undefined {
  try {
    return hasNoRocksdb ? undefined : require('rocksdb');
  } catch (error) {
    hasNoRocksdb = (error as Error).message.startsWith('No native build');
    if (hasNoRocksdb) return undefined;
    throw error;
  }
}

function leveldb(): Binding {
  try {
    const level: LevelPackage = require('classic-level');
    return (location) => new LevelDatabase(level, location);
  } catch (error) {
    const [why] = (error as Error).message.split('\n');
    throw new KeychainError(
      'BAD_REQUEST',
      `a store on this machine (${machine}) needs LevelDB, and the package classic-level can't be loaded: ${why}
Servers need Linux on x64 or arm64, and the optional packages: npm install --include=optional
Commands such as \`keychaindb get\` run everywhere, and so does the package keychaindb-client.`,
    );
  }
}
