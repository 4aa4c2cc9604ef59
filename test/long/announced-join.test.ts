import t from 'tap';
import { runCommand } from '../support/commands.js';
import { patientFlags, planLab } from '../support/labs.js';

t.test('after `member add`, `wait` ends only when the new server serves and votes', async (t) => {
  const lab = await planLab(t, { flags: patientFlags });
  await lab.launch();
  const run = (...words: readonly string[]) =>
    runCommand([...words, '--endpoints', lab.named('s1').grpc]);
  t.match(await run('wait', '--timeout=2m'), { code: 0 });
  await lab.addServer('s4');
  t.match(await run('member', 'add', 's4', lab.peer('s4')), { code: 0 });
  t.match(await run('wait', '--timeout=2s'), { code: 6, stderr: 's4 is down' });
  lab.start('s4');
  const { servers } = JSON.parse((await run('wait', '--timeout=2m', '-o', 'json')).stdout);
  t.match(
    servers.find(({ id }: { id: string }) => id === 's4'),
    { state: 'serving', coordinator: 's4' },
  );
});
