#!/usr/bin/env node
/* There are no static imports: a Node that is too old is refused before a native module loads. */
const wanted = [20, 15] as const;
const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
if (major < wanted[0] || (major === wanted[0] && minor < wanted[1])) {
  process.stderr.write(
    `keychaindb needs Node ${wanted.join('.')} or newer; this is ${process.versions.node}\n`,
  );
  process.exit(2);
}
// The kernel drops each signal that the first process of a container does not handle, as while the modules load.
for (const [signal, number] of Object.entries(
  process.pid === 1 ? { SIGINT: 2, SIGTERM: 15 } : {},
)) {
  process.on(signal, () => {
    if (process.listenerCount(signal) === 1) process.exit(128 + number);
  });
}
if (['server', 'node'].includes(process.argv[2] ?? ''))
  (await import('./host/heap-limit.js')).fitHeapToMemory();
const [{ isFrequent }, { load }] = await Promise.all([
  import('./frequent.js'),
  import('./load.js'),
]);
const { run } = await load(isFrequent(process.argv) ? 'frequent' : 'program');
await run(process.argv);

export {};
