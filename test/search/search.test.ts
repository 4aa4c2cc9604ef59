import t from 'tap';
import { scenarios } from '../../tools/lab/search/scenarios.js';
import { search } from '../../tools/lab/search/search.js';

/** States to search in each scenario; `node dist/tools/lab/search.js --states N` searches further. */
const states = Number(process.env['KEYCHAINDB_STATES'] ?? 3_000);

for (const scenario of scenarios) {
  t.test(`${scenario.name}: no way through it breaks an invariant`, async (t) => {
    const result = search(scenario, { states });
    t.comment(`${result.states} states, ${result.transitions} transitions, depth ${result.depth}`);
    if (result.failure !== undefined) {
      t.fail(result.failure.path.join(', '), { found: String(result.failure.error) });
    }
    t.same(result.untaken, [], 'each kind of action in the budget is taken');
    t.ok(result.isComplete || result.states >= states, 'as far as it was allowed to go');
  });
}
