import t from 'tap';
import { isOnPath } from '../../src/cmd/terminal/local-processes.js';

t.test('a hint names the bare command only if the next shell finds that command', async (t) => {
  const path = '/app/node_modules/.bin:/usr/local/bin';
  t.ok(isOnPath('/usr/local/bin/keychaindb', path));
  t.notOk(isOnPath('/app/node_modules/.bin/keychaindb', path));
  t.notOk(isOnPath('/opt/bin/keychaindb', path));
  t.notOk(isOnPath('/usr/local/bin/main.js', path));
});
