import { readFile } from 'node:fs/promises';
import { Command } from 'commander';
import { statusJson } from '../../api/json/json.js';
import { decodeSnapshot, encodeSnapshot, saveNew } from '../../backup/cluster-snapshot.js';
import type { RestoreFlags } from '../../backup/restore-coordinator.js';
import { systemClock } from '../../base/clock.js';
import { exitCodes } from '../../base/exit-codes.js';
import { say } from '../../base/terminal-text.js';
import { clusterVerbs as connectTo } from '../../client/cluster-verbs.js';
import type { CoordinatorStatus } from '../../gen/keychaindb/v1/coordinator.js';
import type { ClusterVerbs } from '../../retry/cluster-verbs.js';
import { removeServer } from '../../retry/remove-server.js';
import { flag, hostPort, processId } from '../flags/options.js';
import { type ConfirmFlags, confirm, yesFlag } from '../terminal/confirm.js';
import { failed } from '../terminal/process.js';
import { table } from '../terminal/table.js';
import { client, verb } from './client-command.js';
import { connectorOf } from './untrusted-cluster.js';
import { type ClientFlags, members as chainMembers, print, withClient } from './verbs.js';

/* `keychaindb member …` is about whole servers, `keychaindb cluster …` about the coordinators. */

export function member(): Command {
  return new Command('member')
    .description('the servers')
    .addCommand(client('list', 'print the members of the chain').action(verb(chainMembers)))
    .addCommand(
      client('remove', 'remove a server for good, unless that costs the majority or the last copy')
        .argument('<id>')
        .addOption(yesFlag())
        .action(verb(removeMember)),
    );
}

export function cluster(): Command {
  const command = new Command('cluster').description('the coordinators');
  command.addCommand(
    client('members', 'print the coordinators and their log positions').action(verb(members)),
  );
  command.addCommand(
    client('add', 'add a coordinator that was started with --join, or will be')
      .argument('<id>')
      .argument('<address>', 'HOST:PORT of the coordinator', hostPort)
      .action(verb(add)),
  );
  command.addCommand(
    client('remove', 'remove a coordinator; its id is never used again')
      .argument('<id>')
      .addOption(yesFlag())
      .action(verb(remove)),
  );
  command.addCommand(
    client('transfer', 'hand leadership over')
      .argument('[id]', 'to this coordinator; without it to the one with the longest log')
      .action(verb(transfer)),
  );
  command.addCommand(
    client('snapshot', 'save the coordinators’ record of the chain')
      .argument('<file>', 'must not exist')
      .action(verb(snapshot)),
  );
  command.addCommand(restore());
  return command;
}

function withVerbs(
  flags: ClientFlags,
  work: (verbs: ClusterVerbs) => Promise<number>,
): Promise<number> {
  return withClient(flags, async (client) => {
    const token = await client.token();
    const verbs = connectTo({
      addresses: flags.endpoints,
      clock: systemClock,
      connector: connectorOf(flags),
      token: () => token,
    });
    return work(verbs).finally(() => verbs.close());
  });
}

function members(flags: ClientFlags): Promise<number> {
  return withVerbs(flags, async (verbs) => {
    const status = await verbs.status(flags.timeout);
    print(flags.output === 'json' ? statusJson(status) : coordinatorsTable(status.coordinators));
    return exitCodes.ok;
  });
}

export function coordinatorsTable(coordinators: readonly CoordinatorStatus[]): string {
  const rows = coordinators.map((c) => {
    const state = c.answered ? (c.learner ? 'learner' : c.role) : 'does not answer';
    const figures = [c.term, c.commit, c.applied, c.lag, c.first, c.snapshot].map(String);
    return [c.id, c.address, state, ...(c.answered ? [...figures, c.version] : [])];
  });
  const header = ['COORDINATOR', 'ADDRESS', 'STATE', 'TERM', 'COMMIT', 'APPLIED', 'LAG'];
  return table([...header, 'FIRST', 'SNAPSHOT', 'VERSION'], rows);
}

function add(id: string, address: string, flags: ClientFlags): Promise<number> {
  return withVerbs(flags, async (verbs) => {
    await verbs.joinCluster(id, address, flags.timeout);
    if (flags.output === 'json') print('{}');
    else say(`${id} was added: it gets its vote when it has caught up`);
    return exitCodes.ok;
  });
}

function confirmRemoval(id: string, flags: ConfirmFlags): Promise<void> {
  return confirm(
    `Once ${id} is removed, it can never start again with its data directory. If it is only down, start it instead.`,
    flags,
  );
}

function remove(id: string, flags: ClientFlags & ConfirmFlags): Promise<number> {
  return withVerbs(flags, async (verbs) => {
    await confirmRemoval(id, flags);
    await verbs.removeFromCluster(id, flags.timeout);
    if (flags.output === 'json') print('{}');
    else say(`${id} was removed`);
    return exitCodes.ok;
  });
}

function removeMember(id: string, flags: ClientFlags & ConfirmFlags): Promise<number> {
  return withVerbs(flags, async (verbs) => {
    await confirmRemoval(id, flags);
    await removeServer(verbs, id, flags.timeout);
    if (flags.output === 'json') print('{}');
    else say(`${id} was removed: stop its service, and delete its data directory`);
    return exitCodes.ok;
  });
}

function transfer(id: string | undefined, flags: ClientFlags): Promise<number> {
  return withVerbs(flags, async (verbs) => {
    const leader = await verbs.transferLeadership(id ?? '', flags.timeout);
    print(flags.output === 'json' ? JSON.stringify({ leader }) : `${leader} leads`);
    return exitCodes.ok;
  });
}

function snapshot(file: string, flags: ClientFlags): Promise<number> {
  return withVerbs(flags, async (verbs) => {
    const bytes = encodeSnapshot(await verbs.snapshotCluster(flags.timeout));
    await saveNew(file, bytes);
    if (flags.output === 'json') print(JSON.stringify({ file, bytes: bytes.byteLength }));
    else say(`${file}: ${bytes.byteLength} bytes`);
    return exitCodes.ok;
  });
}

function restore(): Command {
  return new Command('restore')
    .description('found a new group of coordinators after a permanent loss of quorum')
    .addOption(
      flag(
        '--from <file|dir>',
        'a saved file, or the data directory of a coordinator that is left',
      ).makeOptionMandatory(),
    )
    .addOption(
      flag(
        '--data-dir <dir>',
        'data directory of the first new coordinator; must be empty',
      ).makeOptionMandatory(),
    )
    .addOption(
      flag('--id <id>', 'its id: one that no coordinator ever had')
        .argParser(processId)
        .makeOptionMandatory(),
    )
    .addOption(
      flag('--listen <host:port>', 'where it will listen')
        .argParser(hostPort)
        .makeOptionMandatory(),
    )
    .addOption(
      flag(
        '--lossy',
        'changes of the chain that are not in --from are lost, and no old coordinator runs',
      ).default(false),
    )
    .action(async (flags: RestoreFlags) => {
      try {
        const { restoreCluster } = await import('../../backup/restore-coordinator.js');
        say(
          await restoreCluster(flags, async (file) => decodeSnapshot(await readFile(file), file)),
        );
      } catch (error) {
        process.exitCode = failed(error);
      }
    });
}
