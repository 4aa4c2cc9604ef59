import type { Command } from 'commander';
import type { ServerFlags } from './role-flags.js';

/** These promise what a witness does not do. Flags that only tune a node or a proxy promise nothing, and are ignored. */
const ofServers = ['--archive', '--archive-restore', '--workers', '--advertise-client-urls'];

/** V1. A witness may share the configuration file and the environment of the servers, so only typed flags are refused. */
export function checkWitnessFlags(command: Command): void {
  command.hook('preAction', () => {
    const { witness, cluster, initialCluster, spare } = command.opts<ServerFlags>();
    if (witness !== true) return;
    if ((cluster ?? initialCluster) === undefined)
      command.error('error: --witness needs --cluster: list all servers in it, and the witness');
    const typed = command.options.find(
      (option) =>
        ofServers.includes(option.long ?? '') &&
        command.getOptionValueSource(option.attributeName()) === 'cli',
    );
    const wrong = spare ? '--spare' : typed?.long;
    if (wrong !== undefined)
      command.error(`error: a witness has no data and no clients: leave out ${wrong} or --witness`);
  });
}
