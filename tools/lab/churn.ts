/* Looks for leaks, while clients come and go and one server restarts again and again: node dist/tools/lab/churn.js [MINUTES] [SEED] */
import { commandOf, count, type Flags, positive } from './runner/flags.js';
import { runSelection } from './runner/selection.js';

const command = commandOf('churn', 'Looks for leaks.', { verbose: true })
  .argument('[minutes]', 'of the run', positive, 60)
  .argument('[seed]', 'the same as --seed', count)
  .parse();
const flags = command.opts<Flags>();
const [minutes, seed = flags.seed] = command.processedArgs as [number, number?];

await runSelection(flags, {
  plans: () => [
    {
      seed,
      cluster: {},
      faults: flags.fault ?? ['restart-often'],
      loads: ['visitors'],
      settings: { seconds: flags.seconds ?? 60 * minutes },
    },
  ],
});
