import { membersJson, statusJson } from '../../api/json/json.js';
import { KeychainError } from '../../base/errors.js';
import { say } from '../../base/terminal-text.js';
import type { ChangeOptions, KeychainClient } from '../../client/client.js';
import { targetCopies } from '../../coordinator/registry/min-copies.js';
import { encodeSnapshot, saveNew } from '../../copy/backup/cluster-snapshot.js';
import type { CoordinatorStatus, View } from '../../gen/keychaindb/v1/coordinator.js';
import { nodesOf, servingOf } from '../../model/view.js';
import { stateName } from '../../telemetry/view-spans.js';
import type { FlagsOf } from '../flags/command.js';
import { command, group } from '../flags/command.js';
import { hostPort, list, processId, wholeNumber } from '../flags/parsers.js';
import { checkOwner, sayOwner } from '../host/file-owner.js';
import { confirm } from '../terminal/input.js';
import { print, table } from '../terminal/output.js';
import type { ClientFlags } from './client-command.js';
import { ask, clientCommand, yesFlags } from './client-command.js';
import { trim } from './trim-verb.js';

/* `keychaindb chain …` is about the nodes, `keychaindb cluster …` about the coordinators, `keychaindb member …` about whole servers. */

/** A change of the chain that was made before succeeds, too. */
const changeFlags = {
  '--expected-epoch <epoch>': {
    help: 'Fail unless the chain is in this epoch.',
    parse: wholeNumber(1),
  },
} as const;

function addition(help: string, example: string): ReturnType<typeof clientCommand> {
  return clientCommand('add', {
    help,
    examples: [example],
    args: {
      '<id>': {},
      '<address>': { help: 'It listens for its peers at this HOST:PORT.', parse: hostPort },
    },
    flags: {
      ...changeFlags,
      '--spare': {
        help: 'Add it as a read replica, which enters a chain that is too short.',
        default: false,
      },
    },
    async run(client, { id, address }, flags) {
      const { spare } = flags;
      await client.addMember(id, address, { ...epochOf(flags), spare });
      const when = spare
        ? 'when that is too short, and is a read replica until then'
        : 'when it runs';
      sayDone(flags, `${id} was added: it joins the chain ${when}`);
    },
  });
}

export const chain = group('chain', 'Change the chain: its length, order and minimum of copies.', [
  addition('Admit a drained server again, or add a separate node.', 'chain add n4 10.0.0.4:7100'),
  clientCommand('drain', {
    help: 'Take a node out of the chain until it is restarted, or added again.',
    examples: ['chain drain s2'],
    args: { '<id>': {} },
    flags: changeFlags,
    async run(client, { id }, flags) {
      await client.drainMember(id, epochOf(flags));
      sayDone(flags, `${id} was drained: it is admitted when it is restarted, or added again`);
      await sayCopies(client);
    },
  }),
  clientCommand('recover', {
    help: 'Continue with the data of a waiting node when no serving one returns. This may lose writes.',
    examples: ['chain recover n3 --lose n1,n2'],
    args: { '<id>': {} },
    flags: {
      ...changeFlags,
      '--lose <id,…>': {
        help: 'Give up these nodes. Name every node that served last.',
        parse: list,
      },
      ...yesFlags,
    },
    async run(client, { id }, flags) {
      const consequence = `Every write that ${id} lacks will be lost, even if it was acknowledged.`;
      await confirm(consequence, flags);
      await client.recoverChain(id, flags.lose ?? [], epochOf(flags));
      sayDone(flags, `the chain goes on with what ${id} has`);
    },
  }),
  clientCommand('choose', {
    help: 'End a tie between copies that differ: keep the data of this node, and resync the others.',
    examples: ['chain choose s2'],
    args: { '<id>': {} },
    flags: { ...changeFlags, ...yesFlags },
    async run(client, { id }, flags) {
      await confirm(`The nodes that differ from ${id} will give up their data.`, flags);
      await client.chooseCopy(id, epochOf(flags));
      sayDone(flags, `the data of ${id} is kept: the nodes that differ from it are resynced`);
    },
  }),
  clientCommand('length', {
    help: 'Set how many members the chain should have. Further members become spares that vote, and new servers join as replicas.',
    examples: ['chain length 3'],
    args: {
      '<count>': {
        help: 'With 0, all servers but the replicas are in the chain, and no replica stands in for a failed member.',
        parse: wholeNumber(0, 64),
      },
    },
    flags: changeFlags,
    async run(client, { count }, flags) {
      await client.setChainLength(count, epochOf(flags));
      sayDone(flags, count === 0 ? 'no spare steps in' : `spares fill the chain up to ${count}`);
      const view = await client.members().catch(() => undefined);
      if (view?.membersAtLength !== undefined) say(surplusNow(view));
    },
  }),
  clientCommand('zones', {
    help: 'Keep the chain in these zones, head first: no spare of another zone enters it.',
    examples: ['chain zones east', 'chain zones --any'],
    args: { '[zones...]': {} },
    flags: {
      ...changeFlags,
      '--any': { help: 'Admit spares of any zone again.', default: false, variable: false },
    },
    async run(client, { zones = [] }, flags) {
      if (flags.any === zones.length > 0)
        throw new KeychainError('BAD_REQUEST', 'name the zones of the chain, or give --any');
      await client.setChainZones(zones, epochOf(flags));
      const which = flags.any ? 'any zone' : zones.join(', ');
      sayDone(flags, `spares of ${which} may enter the chain, and it is sorted by zone`);
    },
  }),
  clientCommand('min-copies', {
    help: 'Set how many members must have a write before it is acknowledged.',
    examples: ['chain min-copies 2'],
    args: {
      '<count>': {
        help: '0 restores the default: a majority of the servers, half of them with a witness, and 1 for separate nodes.',
        parse: wholeNumber(0, 64),
      },
    },
    flags: changeFlags,
    async run(client, { count }, flags) {
      await client.setMinCopies(count, epochOf(flags));
      sayDone(flags, `the minimum of copies is set to ${count === 0 ? 'its default' : count}`);
      const view = await client.members().catch(() => undefined);
      if (view !== undefined) say(minimumNow(view));
    },
  }),
  clientCommand('reorder', {
    help: 'Give the serving nodes another order, head to tail. This ends the sorting by zone, until `chain zones`.',
    examples: ['chain reorder s2 s3 s1'],
    args: { '<ids...>': {} },
    flags: changeFlags,
    async run(client, { ids }, flags) {
      await client.reorderChain(ids, epochOf(flags));
      sayDone(flags, `the chain is ${ids.join(' → ')}`);
    },
  }),
  clientCommand('members', {
    help: 'Print the nodes, head to tail. For servers, use `member list`.',
    heading: 'Separate processes',
    examples: ['chain members'],
    run: printMembers,
  }),
  clientCommand('remove', {
    help: 'Remove a node. A server loses its vote, too, as with `member remove`.',
    heading: 'Separate processes',
    examples: ['chain remove n4'],
    args: { '<id>': {} },
    flags: changeFlags,
    async run(client, { id }, flags) {
      await client.removeMember(id, epochOf(flags));
      sayDone(flags, `${id} was removed`);
      await sayCopies(client);
    },
  }),
]);

export const cluster = group('cluster', 'List and change separate coordinators.', [
  clientCommand('members', {
    help: 'Print the coordinators that vote or are about to, and their log positions.',
    examples: ['cluster members'],
    async run(client, _, flags) {
      const status = await ask(client, flags, (verbs) => verbs.status(flags.timeout));
      print(flags.output === 'json' ? statusJson(status) : coordinatorsTable(status.coordinators));
    },
  }),
  clientCommand('add', {
    help: 'Add a coordinator that was started with --join, or will be.',
    examples: ['cluster add c4 10.0.0.4:7100'],
    args: {
      '<id>': {},
      '<address>': { help: 'The coordinator listens at this HOST:PORT.', parse: hostPort },
    },
    async run(client, { id, address }, flags) {
      await ask(client, flags, (verbs) => verbs.joinCluster(id, address, flags.timeout));
      sayDone(flags, `${id} was added: it gets its vote when it has caught up`);
    },
  }),
  clientCommand('remove', {
    help: 'Remove a separate coordinator; its id is never used again. For a server, use `member remove`.',
    examples: ['cluster remove c4'],
    args: { '<id>': {} },
    flags: yesFlags,
    async run(client, { id }, flags) {
      await confirm(
        `Once ${id} is removed, it can never start again with its data directory. If it is only down, start it instead.`,
        flags,
      );
      await ask(client, flags, (verbs) => verbs.removeFromCluster(id, flags.timeout));
      sayDone(flags, `${id} was removed`);
    },
  }),
  clientCommand('transfer', {
    help: 'Hand the Raft leadership to another coordinator.',
    examples: ['cluster transfer c2'],
    args: {
      '[id]': {
        help: 'This coordinator or server takes over. The default is the one with the longest log.',
      },
    },
    async run(client, { id = '' }, flags) {
      const leader = await ask(client, flags, (verbs) =>
        verbs.transferLeadership(id, flags.timeout),
      );
      print(flags.output === 'json' ? JSON.stringify({ leader }) : `${leader} leads`);
    },
  }),
  clientCommand('snapshot', {
    help: 'Save the coordinators’ record of the chain.',
    examples: ['cluster snapshot coordinators.backup'],
    args: { '<file>': { help: 'The file must not exist yet.' } },
    async run(client, { file }, flags) {
      const saved = await ask(client, flags, (verbs) => verbs.snapshotCluster(flags.timeout));
      const bytes = encodeSnapshot(saved);
      await saveNew(file, bytes);
      if (flags.output === 'json') print(JSON.stringify({ file, bytes: bytes.byteLength }));
      else say(`${file}: ${bytes.byteLength} bytes`);
    },
  }),
  command('restore', {
    help: 'Create a new group of coordinators after a permanent loss of quorum.',
    examples: [
      'cluster restore --from coordinators.backup --id c9 --data-dir c9 --listen 10.0.0.1:7100 --lossy',
    ],
    flags: {
      '--from <file|dir>': {
        help: 'Read this file of `cluster snapshot`, or the data directory of a coordinator or of a node that served last.',
        required: true,
      },
      '--data-dir <dir>': {
        help: 'Write the first new coordinator into this empty directory.',
        required: true,
      },
      '--id <id>': {
        help: 'Give it this id, which no coordinator may have had before.',
        parse: processId,
        required: true,
      },
      '--listen <host:port>': {
        help: 'Record this address as the one at which it will listen.',
        parse: hostPort,
        required: true,
      },
      '--lossy': {
        help: 'Confirm that no old coordinator runs, and that changes of the chain after --from are lost.',
        default: false,
      },
    },
    async run(_, flags) {
      const { restoreCluster } = await import('../../copy/backup/restore-coordinator.js');
      await checkOwner(flags.dataDir);
      say(await restoreCluster(flags));
      sayOwner(flags.dataDir, flags.id);
    },
  }),
]);

export const member = group('member', 'List, add and remove servers.', [
  clientCommand('list', {
    help: 'Print the servers, head to tail.',
    examples: ['member list'],
    run: printMembers,
  }),
  addition(
    'Announce a new server before its start, or admit one that was removed.',
    'member add s4 10.0.0.4:7100',
  ),
  clientCommand('remove', {
    help: 'Remove servers for good, one by one, unless that costs the majority or the last copy.',
    examples: ['member remove s4 s5'],
    args: { '<ids...>': {} },
    flags: yesFlags,
    async run(client, { ids }, flags) {
      for (const id of ids) {
        await confirm(
          `Once ${id} is removed, the cluster has one server fewer. If ${id} is only down, start it instead.`,
          flags,
        );
        await ask(client, flags, (verbs) =>
          verbs.removeMember({ id, expectedEpoch: 0 }, flags.timeout),
        );
        sayDone(flags, `${id} was removed: stop its service, and delete its data directory`);
        if (flags.cert !== undefined)
          say(
            `its certificate stays valid until you revoke it, as with \`keychaindb certs --revoke ${id}\``,
          );
      }
    },
  }),
  trim,
]);

export const upgrade = group('upgrade', 'End the day on which an upgrade can be taken back.', [
  clientCommand('finish', {
    help: 'Raise the data format to that of this release now.',
    examples: ['upgrade finish'],
    flags: yesFlags,
    async run(client, _, flags) {
      await confirm('The previous release will no longer open the data directories.', flags);
      await ask(client, flags, (verbs) => verbs.finishUpgrade({}, flags.timeout));
      sayDone(flags, 'the upgrade is finished: the previous release can no longer open the data');
    },
  }),
]);

function epochOf({ expectedEpoch }: FlagsOf<typeof changeFlags>): ChangeOptions {
  return expectedEpoch === undefined ? {} : { expectedEpoch };
}

function sayDone({ output }: ClientFlags, text: string): void {
  if (output === 'json') print('{}');
  else say(text);
}

/** The change is already made, so it is no failure if the copies can't be counted now. */
async function sayCopies(client: KeychainClient): Promise<void> {
  const view = await client.members().catch(() => undefined);
  if (view !== undefined) say(copiesLeft(view));
}

function minimumNow(view: View): string {
  const { minCopies = 1 } = view;
  const target = targetCopies(view);
  const later = target > minCopies ? `, and ${target} as soon as so many members serve` : '';
  return `a write needs ${minCopies === 1 ? '1 copy' : `${minCopies} copies`} now${later}`;
}

function surplusNow(view: View): string {
  const ids = nodesOf(view).flatMap(({ id, surplus }) => (surplus ? id : []));
  return `members outside the chain: ${ids.sort().join(', ')}; ${minimumNow(view)}`;
}

function copiesLeft({ members }: View): string {
  const serving = servingOf({ members });
  const [only] = serving;
  if (serving.length !== 1 || only === undefined) {
    return `${serving.length} copies of the data are left`;
  }
  return `warning: 1 copy of the data is left, at ${only.id}: if it is lost, all is lost. Start another server or node, or keychaindb chain add ID HOST:PORT`;
}

async function printMembers(client: KeychainClient, _: object, flags: ClientFlags): Promise<void> {
  const view = await client.members();
  print(flags.output === 'json' ? membersJson(view) : membersTable(view));
}

function membersTable({ members, others, witness }: View): string {
  const serving = servingOf({ members });
  const rows = [...members, ...others].map((m) => {
    const roles = [
      m === serving[0] && 'head',
      m === serving.at(-1) && 'tail',
      serving.slice(1, -1).includes(m) && 'middle',
      m.drained && 'drained',
      m.spare && (m.learner ? 'learner' : 'spare'),
      m.surplus && 'surplus',
    ];
    return [m.id, m.address, stateName(m.state), roles.filter(Boolean).join(', ')];
  });
  if (witness !== undefined) rows.push([witness.id, witness.address, '-', 'witness']);
  return table(['NODE', 'ADDRESS', 'STATE', 'ROLE'], rows);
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
