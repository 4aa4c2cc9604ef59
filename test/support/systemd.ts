import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DgramSocket } from 'node-unix-socket';
import type { Test } from 'tap';

/** Stands in for systemd: a socket for NOTIFY_SOCKET, and the notices that have come to it. */
export function notifySocket(t: Test): { readonly path: string; readonly notices: string[] } {
  // The path of a socket has at most 107 bytes.
  const folder = mkdtempDisposableSync(join(tmpdir(), 'keychaindb-'));
  const [path, socket, notices] = [join(folder.path, 'notify'), new DgramSocket(), [] as string[]];
  t.teardown(() => folder.remove());
  socket.on('data', (notice) => notices.push(String(notice))).bind(path);
  t.teardown(() => socket.close());
  return { path, notices };
}
