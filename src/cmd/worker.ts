/*
 * A worker of a proxy or a server, as the primary of workers.ts starts it.
 */

import { exitCodes } from '../base/exit-codes.js';
import { runProxy } from './roles.js';
import { collectGarbageRarely, failed, keepDebuggerShut } from './terminal/process.js';
import { WorkerLink } from './workers/worker-link.js';

keepDebuggerShut();
collectGarbageRarely();
try {
  const { link, plan } = await WorkerLink.begin();
  await runProxy(plan, link);
  process.exit(exitCodes.ok);
} catch (error) {
  // The worker has open timers and connections: don't wait for them.
  process.exit(failed(error));
}
