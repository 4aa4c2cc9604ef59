import { isUtf8 } from 'node:buffer';
import { existsSync, readFileSync } from 'node:fs';
import { Argument, Command, CommanderError } from 'commander';
import { KeychainError } from '../base/errors.js';
import { exitCodes } from '../base/exit-codes.js';
import { textFor } from '../base/terminal-text.js';
import { version } from '../base/version.js';
import { keptEntriesDefault, snapshotEntriesDefault } from '../raft/limits.js';
import { logLevels } from '../telemetry/log-levels.js';
import type { DemoFlags } from './demo/plan.js';
import { completion, type ShellName, shellNames } from './flags/completion.js';
import { applyConfigFile } from './flags/config-file.js';
import { acceptEtcdFlags } from './flags/etcd-flags.js';
import { extendFlags } from './flags/flag-input.js';
import {
  addCacheFlags,
  addCompactionFlags,
  addCompareFlags,
  addLimitFlags,
  addPageFlags,
  addSpareFlags,
  addTimingFlags,
  addTokenFlags,
  addWatchFlags,
  addWorkersFlag,
  clientUrls,
  demoTiming,
  durationTo,
  flag,
  hostPort,
  hostPorts,
  initialCluster,
  integer,
  list,
  processId,
  wholeNumber,
} from './flags/options.js';
import type { CoordinatorFlags, NodeFlags, ProxyFlags, ServerFlags } from './flags/role-flags.js';
import { addTelemetryFlags } from './flags/telemetry-flags.js';
import { addTlsFlags } from './flags/tls-flags.js';
import { shell } from './shell/shell.js';
import { type ConfirmFlags, confirm, yesFlag } from './terminal/confirm.js';
import { arrangeHelp } from './terminal/help.js';
import { collectGarbageRarely, failed, keepDebuggerShut } from './terminal/process.js';
import { auth } from './verbs/auth-verbs.js';
import type { CertsFlags } from './verbs/certs.js';
import { check } from './verbs/check-perf.js';
import { client, patientVerb, verb } from './verbs/client-command.js';
import { cluster, member } from './verbs/cluster-verbs.js';
import { exportVerb } from './verbs/export-verb.js';
import { importVerb } from './verbs/import-verb.js';
import { lease } from './verbs/lease-verbs.js';
import { locks } from './verbs/lock-verbs.js';
import { log } from './verbs/log-verbs.js';
import { reads } from './verbs/read-verbs.js';
import { snapshot } from './verbs/snapshot-verbs.js';
import { status, wait, waits } from './verbs/status.js';
import * as txnVerbs from './verbs/txn-verbs.js';
import * as verbs from './verbs/verbs.js';
import { watch } from './verbs/watch-verb.js';
import { del, put } from './verbs/write-verbs.js';

/** Parses the arguments and runs a verb; sets the exit code (docs/reference/errors.md). */
export async function run(argv: readonly string[]): Promise<void> {
  keepDebuggerShut();
  collectGarbageRarely();
  dropForeignVariables(process.env);
  try {
    refuseForeignBytes(argv);
    const root = program();
    await applyConfigFile(root, argv.slice(2));
    await root.parseAsync([...argv]);
  } catch (error) {
    if (error instanceof CommanderError) {
      process.exitCode = error.exitCode === 0 ? exitCodes.ok : exitCodes.usage;
    } else {
      // A process that failed while starting has open timers and stores: don't wait for them.
      process.exit(failed(error));
    }
  }
}

/**
 * If a Service is called keychaindb-http, Kubernetes sets KEYCHAINDB_HTTP_PORT=tcp://10.0.0.1:7480 in every container. This
 * is no value of a flag.
 */
export function dropForeignVariables(variables: NodeJS.ProcessEnv): void {
  for (const [name, value = ''] of Object.entries(variables)) {
    if (name.startsWith('KEYCHAINDB_') && /^(tcp|udp|sctp):\/\//.test(value))
      delete variables[name];
  }
}

/** Node turns bytes that are no UTF-8 into U+FFFD, so two different keys would become one. Linux still has the bytes. */
function refuseForeignBytes(argv: readonly string[]): void {
  const [word, original] = [argv.find((each) => each.includes('\ufffd')), '/proc/self/cmdline'];
  if (word === undefined || !existsSync(original) || isUtf8(readFileSync(original))) return;
  const message = `the argument ${JSON.stringify(word)} is not UTF-8: set the terminal to UTF-8, or send other bytes as keyBase64 with \`keychaindb txn\``;
  throw new KeychainError('BAD_REQUEST', message);
}

/** Commander suggests `put` for the unknown command `audit`. Typing errors seldom change the first letter: drop such suggestions. */
function withoutWildGuess(text: string): string {
  return text.replace(
    /(unknown command '(.)[^']*')\n\(Did you mean (.)[^)]*\)/,
    (all, error: string, typed: string, guessed: string) => (typed === guessed ? all : error),
  );
}

const waitTimeout = durationTo(Number.MAX_SAFE_INTEGER, 'any longer time', 100);

/** Every verb there is. */
export function program(): Command {
  const root = new Command('keychaindb')
    .description('A strongly consistent, fault-tolerant key-value store: chain replication (CRAQ).')
    .version(version(), '-V, --version', 'print the version')
    .showSuggestionAfterError()
    .showHelpAfterError('(--help shows what there is)')
    .configureOutput({
      outputError: (text, write) => write(textFor(process.stderr, withoutWildGuess(text))),
    })
    .exitOverride();
  for (const command of [server(), coordinator(), node(), proxy(), demo()])
    root.addCommand(command);
  for (const command of reads()) root.addCommand(command);
  root.addCommand(watch());
  root.addCommand(put());
  root.addCommand(del());
  for (const command of conditional()) root.addCommand(command);
  root.addCommand(lease());
  for (const command of auth()) root.addCommand(command);
  for (const command of locks()) root.addCommand(command);
  root.addCommand(compact());
  root.addCommand(importVerb());
  root.addCommand(exportVerb());
  root.addCommand(snapshot());
  root.addCommand(
    client('status', 'print the state of the cluster, its problems and their remedies')
      .addOption(flag('--watch', 'refresh every second').default(false))
      .addOption(
        flag('--wide', 'at a terminal: all columns of nodes and coordinators').default(false),
      )
      .action(verb(status)),
  );
  root.addCommand(
    client('wait', 'wait until the cluster has a state, or --timeout has passed', waitTimeout)
      .addOption(
        flag('--for <state>', 'leader, serving (a node), or healthy')
          .choices(waits)
          .default('healthy'),
      )
      .action(patientVerb(wait)),
  );
  root.addCommand(chain());
  for (const command of [cluster(), member(), endpoint()]) root.addCommand(command);
  root.addCommand(trace());
  root.addCommand(logLevel());
  root.addCommand(log());
  root.addCommand(check());
  root.addCommand(certs());
  root.addCommand(shell(program));
  root
    .command('version')
    .description('print the version')
    .action(() => {
      process.stdout.write(`${version()}\n`);
    });
  root
    .command('completion')
    .description('print a completion script for a shell')
    .addArgument(new Argument('<shell>').choices(shellNames))
    .action((shell: ShellName) => {
      process.stdout.write(completion(root, shell));
    });
  inherit(root);
  arrangeHelp(root);
  return root;
}

/** Subcommands that are built separately don't inherit the handling of errors. */
function inherit(parent: Command): void {
  for (const command of parent.commands) {
    command.copyInheritedSettings(parent);
    const isRun = command.commands.length === 0 && command.options.length > 0;
    if (isRun) command.addOption(flag('--config <file>', 'JSON that gives flags their values'));
    extendFlags(command);
    inherit(command);
  }
}

function role(name: string, description: string): Command {
  return new Command(name)
    .description(description)
    .addOption(
      flag('--id <id>', 'name of this process, unique in the cluster')
        .argParser(processId)
        .makeOptionMandatory(),
    )
    .addOption(
      flag('--listen <host:port>', 'address for gRPC and HTTP')
        .argParser(hostPort)
        .makeOptionMandatory(),
    )
    .addOption(flag('--http <host:port>', 'one more address for HTTP').argParser(hostPort));
}

function server(): Command {
  const command = role('server', 'run a server: one on each machine')
    .addOption(
      flag('--peer-listen <host:port>', 'address for the other servers')
        .argParser(hostPort)
        .makeOptionMandatory(),
    )
    .addOption(
      flag(
        '--advertise-client-urls <url,…>',
        "where clients reach it, for etcd's member list (default: as --listen)",
      ).argParser(clientUrls),
    )
    .addOption(
      flag('--replace <id>', 'take the place of this server, whose disk is lost').argParser(
        processId,
      ),
    );
  addGroupFlags(command, {
    first: 'the first servers at their --peer-listen, this one included',
    join: 'servers, at their --peer-listen, of the cluster to join',
    advertise: 'where the other servers reach it, if not at --peer-listen',
  });
  acceptEtcdFlags(addWatchFlags(addTokenFlags(addSpareFlags(command))));
  addCompareFlags(
    addCacheFlags(addLimitFlags(addTimingFlags(addWorkersFlag(addPageFlags(command))))),
  );
  return addTlsFlags(addTelemetryFlags(addCompactionFlags(command))).action(
    async (flags: ServerFlags) => {
      const { runServer } = await import('./roles.js');
      process.exit(await runServer(flags));
    },
  );
}

function coordinator(): Command {
  const command = role('coordinator', 'run a coordinator');
  addGroupFlags(command, {
    first: 'the first coordinators, this one included',
    join: 'coordinators or proxies of the cluster to join',
    advertise: 'where others reach it, if not at --listen',
  });
  return addTlsFlags(addTelemetryFlags(addTimingFlags(command))).action(
    async (flags: CoordinatorFlags) => {
      const { runCoordinator } = await import('./roles.js');
      await runCoordinator(flags);
      process.exit(exitCodes.ok);
    },
  );
}

/** The flags of a process that may be a coordinator. */
function addGroupFlags(
  command: Command,
  help: { readonly first: string; readonly join: string; readonly advertise: string },
): void {
  command
    .addOption(flag('--data-dir <dir>', 'data directory').makeOptionMandatory())
    .addOption(flag('--initial-cluster <id=host:port,…>', help.first).argParser(initialCluster))
    .addOption(flag('--join <host:port,…>', help.join).argParser(hostPorts))
    .addOption(flag('--advertise <host:port>', help.advertise).argParser(hostPort))
    .addOption(
      flag('--snapshot-entries <count>', 'Raft entries between two snapshots')
        .argParser(wholeNumber(1, 1_000_000))
        .default(snapshotEntriesDefault),
    )
    .addOption(
      flag('--kept-entries <count>', 'entries that stay in the log behind a snapshot')
        .argParser(wholeNumber(0, 1_000_000))
        .default(keptEntriesDefault),
    );
}

function coordinatorsFlag(command: Command): Command {
  return command.addOption(
    flag('--coordinators <host:port,…>', 'every coordinator')
      .argParser(hostPorts)
      .makeOptionMandatory(),
  );
}

function node(): Command {
  const command = role('node', 'run a chain node')
    .addOption(flag('--data-dir <dir>', 'data directory').makeOptionMandatory())
    .addOption(
      flag('--advertise <host:port>', 'where others reach it, if not at --listen').argParser(
        hostPort,
      ),
    )
    .addOption(
      flag(
        '--join',
        'ask to join the chain; otherwise the node waits until `chain add` names it',
      ).default(false),
    );
  addCompareFlags(addTimingFlags(coordinatorsFlag(addSpareFlags(command))));
  const withLimits = addTokenFlags(addCacheFlags(addLimitFlags(command)));
  return addTlsFlags(addTelemetryFlags(addCompactionFlags(withLimits))).action(
    async (flags: NodeFlags) => {
      const { runNode } = await import('./roles.js');
      await runNode(flags);
      process.exit(exitCodes.ok);
    },
  );
}

function proxy(): Command {
  const command = role('proxy', 'run a proxy');
  addWatchFlags(coordinatorsFlag(addWorkersFlag(addPageFlags(command))));
  return addTlsFlags(addTelemetryFlags(addLimitFlags(addTimingFlags(command)))).action(
    async (flags: ProxyFlags) => {
      if ((flags.workers ?? 1) > 1) {
        const { runWorkers } = await import('./workers/workers.js');
        process.exit(await runWorkers(flags));
      }
      const { runProxy } = await import('./roles.js');
      await runProxy({ flags });
      process.exit(exitCodes.ok);
    },
  );
}

function demo(): Command {
  const port = wholeNumber(0, 65_535);
  const command = new Command('demo')
    .description('run a whole cluster on this machine')
    .addOption(
      flag('--servers <count>', 'servers; of more than five, all but three are read replicas')
        .argParser(wholeNumber(1, 16))
        .default(3),
    )
    .addOption(
      flag('--coordinators <count>', 'separate coordinators, not servers').argParser(
        wholeNumber(1, 7),
      ),
    )
    .addOption(flag('--nodes <count>', 'separate nodes, not servers').argParser(wholeNumber(1, 16)))
    .addOption(
      flag('--proxies <count>', 'separate proxies, not servers').argParser(wholeNumber(1, 8)),
    )
    .addOption(
      flag('--data-dir <dir>', 'parent of the data directories').default('keychaindb-data'),
    )
    .addOption(
      flag('--http-port <port>', 'one more port, for HTTP alone; 0: any free one').argParser(port),
    )
    .addOption(
      flag('--grpc-port <port>', 'gRPC and HTTP of the first server or proxy; 0: any free one')
        .argParser(port)
        .default(7400),
    )
    .addOption(
      flag('--base-port <port>', 'first port of the others; 0: any free ones')
        .argParser(port)
        .default(7100),
    )
    .addOption(
      flag(
        '--jaeger',
        'run the jaeger of JAEGER_BIN or the PATH, and show the trace of a write',
      ).default(false),
    )
    .addOption(
      flag('--start-timeout <time>', 'how long a start may make no progress before it has failed')
        .argParser(durationTo(3_600_000, '60m'))
        .default(60_000, '60s'),
    )
    .addOption(flag('--secure', 'with TLS, an administrator and a reader').default(false))
    .addOption(flag('--no-users', 'with --secure: TLS alone, without users'))
    .addOption(flag('--json', 'print cluster.json as one line when ready').default(false));
  const timed = addTimingFlags(addWorkersFlag(command), demoTiming);
  const withLimits = addCacheFlags(addLimitFlags(timed));
  return addTelemetryFlags(addCompactionFlags(withLimits)).action(async (flags: DemoFlags) => {
    const { runDemo } = await import('./demo/demo.js');
    await runDemo(flags);
    process.exit(exitCodes.ok);
  });
}

function endpoint(): Command {
  return new Command('endpoint')
    .description("etcdctl's name for `status`")
    .addCommand(client('health', 'print the state of the cluster').action(verb(status)));
}

/** Writes that depend on the value that is there. */
function conditional(): readonly Command[] {
  return [
    client('cas', 'store a value if the newest write of the key has this revision')
      .argument('<key>')
      .argument('<revision>', '0: there is no such key', wholeNumber(0, Number.MAX_SAFE_INTEGER))
      .argument('<value>', '- reads it from stdin')
      .action(verb(txnVerbs.cas)),
    client('incr', 'add to a decimal number, and print the sum')
      .argument('<key>')
      .argument('[by]', 'an integer; without it 1', integer)
      .action(verb(txnVerbs.incr)),
    client('append', 'append text to the value of a key')
      .argument('<key>')
      .argument('<value>', '- reads it from stdin')
      .action(verb(txnVerbs.append)),
    client('txn', 'compare keys, then read and write keys, all at once; reads JSON from stdin')
      .addHelpText('after', txnHelp)
      .action(verb(txnVerbs.txn)),
  ];
}

const txnHelp = `
Example:
  {"compare": [{"key": "a", "revision": 5}],
   "success": [{"put": {"key": "a", "valueText": "1"}}, {"increment": {"key": "n", "by": 2}}],
   "failure": [{"get": {"key": "a"}}]}`;

function compact(): Command {
  return client('compact', 'discard the history before a revision')
    .argument(
      '<revision>',
      'the oldest that can still be read',
      wholeNumber(1, Number.MAX_SAFE_INTEGER),
    )
    .action(verb(verbs.compact));
}

function trace(): Command {
  return client('trace', 'draw a trace that the processes still remember')
    .argument('<id>', 'of a trace: 32 hexadecimal digits; or the revision of a write')
    .addOption(flag('--attributes', 'show the attributes of the spans').default(false))
    .action(verb(verbs.trace));
}

function logLevel(): Command {
  return client('log-level', 'change the log level of a running process')
    .argument('<level>', logLevels.join(', '))
    .addOption(flag('--process <id>', 'of this process; without it the proxy that answers'))
    .action(verb(verbs.logLevel));
}

function chain(): Command {
  const command = new Command('chain').description('the members of the chain');
  command.addCommand(
    client('members', 'print the members, head to tail').action(verb(verbs.members)),
  );
  command.addCommand(
    change('add', 'add a node')
      .argument('<id>')
      .argument('<address>', 'HOST:PORT of the node', hostPort)
      .addOption(
        flag('--spare', 'add it as a read replica, which enters a chain that is too short').default(
          false,
        ),
      )
      .action(verb(verbs.add)),
  );
  command.addCommand(change('remove', 'remove a node').argument('<id>').action(verb(verbs.remove)));
  command.addCommand(
    change('drain', 'evict a node until it is restarted, or added again')
      .argument('<id>')
      .action(verb(verbs.drain)),
  );
  command.addCommand(
    change(
      'recover',
      'continue with the data of a waiting node when no serving one returns; may lose writes',
    )
      .argument('<id>')
      .addOption(flag('--lose <id,…>', 'every serving node that is given up').argParser(list))
      .addOption(yesFlag())
      .action(verb(recover)),
  );
  command.addCommand(
    change(
      'length',
      'keep this many nodes in the chain; further ones join as spares; 0: no spare steps in',
    )
      .argument('<count>', 'of nodes', wholeNumber(0, 64))
      .action(verb(verbs.length)),
  );
  command.addCommand(
    change('reorder', 'give the serving nodes another order, head to tail')
      .argument('<ids...>')
      .action(verb(verbs.reorder)),
  );
  return command;
}

function recover(
  id: string,
  flags: Parameters<typeof verbs.recover>[1] & ConfirmFlags,
): Promise<number> {
  const consequence = `Every write that ${id} lacks will be lost, even if it was acknowledged.`;
  return confirm(consequence, flags).then(() => verbs.recover(id, flags), failed);
}

function certs(): Command {
  return new Command('certs')
    .description('make a CA, and certificates that it signs')
    .argument('<role/name=host,…...>', 'server/s1=10.0.0.1, operator/admin, client/app …')
    .addOption(
      flag('--dir <dir>', 'directory of the files; a CA in it is used again').default('certs'),
    )
    .addOption(
      flag('--days <count>', 'days for which the certificates are valid')
        .argParser(wholeNumber(1, 3_650))
        .default(365),
    )
    .action(async (holders: readonly string[], flags: CertsFlags) => {
      const { certs } = await import('./verbs/certs.js');
      process.exitCode = await certs(holders, flags);
    });
}

/** A change of the chain. */
function change(name: string, description: string): Command {
  return client(name, description).addOption(
    flag('--expected-epoch <epoch>', 'fail unless the chain is in this epoch').argParser(
      wholeNumber(1, Number.MAX_SAFE_INTEGER),
    ),
  );
}
