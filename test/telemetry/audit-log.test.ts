import pino from 'pino';
import t from 'tap';
import { startAuditLog } from '../../src/telemetry/audit-log.js';
import { ManualClock } from '../support/manual-clock.js';

t.test('a flood of refusals fills no disk, and a silent log hides no operator', async (t) => {
  const lines: { readonly user: string }[] = [];
  const log = pino({ level: 'info' }, { write: (line) => void lines.push(JSON.parse(line)) });
  const clock = new ManualClock();
  const audit = startAuditLog(log, clock);
  log.level = 'silent';
  const refused = { verb: 'get', user: 'x'.repeat(10_000), reason: 'TOKEN_INVALID' };
  for (let i = 0; i < 150; i += 1) audit(refused);
  audit({ verb: 'compact', user: 'root', reason: '' });
  audit({ verb: 'changeAuth', user: 'root', reason: 'OUTCOME_UNKNOWN' });
  await clock.pass(1_000);
  audit(refused);
  t.equal(lines[0]?.user.length, 600);
  t.match(lines.slice(100), [
    { audit: 'compact' },
    { msg: 'audit: outcome unknown' },
    { unsaid: 50 },
  ]);
});
