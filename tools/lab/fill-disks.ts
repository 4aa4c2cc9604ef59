/* Fills and empties the file systems of three servers: unshare -Urm node dist/tools/lab/fill-disks.js [--rounds 10] [--writers 8] */
import { commandOf, type Flags } from './runner/flags.js';
import { runSelection } from './runner/selection.js';

const flags = commandOf('fill-disks', 'Fills and empties the disks.', { verbose: true })
  .parse()
  .opts<Flags>();

await runSelection(flags, {
  plans: () => [{ seed: flags.seed, cluster: {}, faults: ['full-disks', ...(flags.fault ?? [])] }],
});
