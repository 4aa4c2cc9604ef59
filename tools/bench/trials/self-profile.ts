/* With `node --import`, SIGUSR2 makes a process write its CPU profile to $PROFILES_DIR/PID.cpuprofile. Node 20 refuses --cpu-prof in NODE_OPTIONS. */
import { writeFileSync } from 'node:fs';
import { Session } from 'node:inspector';
import { join } from 'node:path';
import { isMainThread } from 'node:worker_threads';

const dir = process.env['PROFILES_DIR'];
if (dir !== undefined && isMainThread) {
  const session = new Session();
  session.connect();
  session.post('Profiler.enable');
  session.post('Profiler.start');
  process.once('SIGUSR2', () => {
    session.post('Profiler.stop', (_error, { profile }) => {
      writeFileSync(join(dir, `${process.pid}.cpuprofile`), JSON.stringify(profile));
    });
  });
}
