#!/usr/bin/env node
/*
 * The command of the npm package. It is CommonJS, because Node 20 starts libuv's thread pool to load an ES module, and the size of
 * a running pool is fixed.
 */

// RocksDB reads and syncs on that pool: with four threads, too few are left during a sync.
process.env['UV_THREADPOOL_SIZE'] ??= '8';

/** Node exits with 13 if the top-level `await` of its entry never settles. After an `import()` it would report success. */
function failUnsettled(): void {
  process.exitCode ??= 13;
}

process.once('beforeExit', failUnsettled);
void import('./main.js').then(() => process.off('beforeExit', failUnsettled));
