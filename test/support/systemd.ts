import { join } from 'node:path';
import { DgramSocket } from 'node-unix-socket';
import type { Test } from 'tap';
import { testDir } from './test-dir.js';

/** Stands in for systemd: a socket for NOTIFY_SOCKET, and the notices that have come to it. */
export function notifySocket(t: Test): { readonly path: string; readonly notices: string[] } {
  const [path, socket, notices] = [join(testDir(t), 'notify'), new DgramSocket(), [] as string[]];
  socket.on('data', (notice) => notices.push(String(notice))).bind(path);
  t.teardown(() => socket.close());
  return { path, notices };
}
