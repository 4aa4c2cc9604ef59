import { rmSync } from 'node:fs';
import { isMainThread } from 'node:worker_threads';

/* Preloaded into a test server, with the temporary directory in its URL. Ctrl-C reaches the server together with its parent. */

const dir = new URL(import.meta.url).searchParams.get('dir');

function vanish(path: string): void {
  try {
    rmSync(path, { recursive: true, force: true, maxRetries: 5 });
  } finally {
    process.kill(process.pid, 'SIGKILL');
  }
}

// The workers of a server inherit its preloads.
if (dir !== null && isMainThread && process.argv[1]?.endsWith('main.js')) {
  for (const event of ['disconnect', 'SIGINT', 'SIGTERM']) process.once(event, () => vanish(dir));
  if (!process.connected) vanish(dir);
}
