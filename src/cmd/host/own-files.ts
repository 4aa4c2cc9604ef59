import { crc32 } from '../../base/crc32.js';
import { version } from '../../base/version.js';
import { holdConsole } from '../../console/routes.js';
import { holdBindings } from '../../log/engine/rocks-binding.js';
import { holdBcrypt } from '../../model/auth/bcrypt.js';

/**
 * Reads all files of the program that a server may need later, and that are not in its bundle. An upgrade replaces them while the
 * server runs. The packages for S3 are loaded when the archive is opened, which is at the start, too.
 */
export function holdOwnFiles(role: 'coordinator' | 'node' | 'proxy' | 'server'): void {
  version();
  // A long input loads the native package.
  crc32(new Uint8Array(1 << 10));
  if (role !== 'proxy') holdBindings();
  if (role === 'node' || role === 'coordinator') return;
  holdConsole();
  holdBcrypt();
}
