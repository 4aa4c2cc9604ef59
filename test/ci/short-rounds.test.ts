import t from 'tap';
import { runShortRound, selections, shortRounds } from '../support/short-rounds.js';

for (const name of selections) {
  const options = { skip: shortRounds[name].skip, timeout: 900_000 };
  t.test(`a short round of ${name} loses nothing, and recovers`, options, async (t) => {
    const { code, output } = await runShortRound(name);
    t.equal(code, 0, 'the command passes', { output });
    t.match(output, /: ok \(.*\b[1-9]\d* writes, /, 'it has checked some writes');
    for (const row of shortRounds[name].starts)
      t.match(output, new RegExp(`(== |under )${row}[,:]`), `it has started ${row}`);
  });
}
