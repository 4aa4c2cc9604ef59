/*
 * Runs when the package is installed: on a machine without RocksDB and LevelDB npm ends with the reason, instead of the first server
 * that is started. A checkout that is not built yet is not checked. Without this check: npm install --ignore-scripts
 */
try {
  const { bindingOfNewStores } = await import('../dist/src/log/engine/rocks-binding.js');
  bindingOfNewStores();
} catch (error) {
  if (error.code !== 'ERR_MODULE_NOT_FOUND') {
    process.stderr.write(
      `${error.message}\nTo install it all the same: npm install --ignore-scripts\n`,
    );
    process.exitCode = 1;
  }
}
