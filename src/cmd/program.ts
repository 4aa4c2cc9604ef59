import { join } from 'node:path';
import type { Command } from 'commander';
import { exitCodes } from '../base/exit-codes.js';
import { version } from '../base/version.js';
import type { CommandSpec } from './flags/command.js';
import { command } from './flags/command.js';
import { completion, shellNames } from './flags/completion.js';
import { acceptEtcdFlags } from './flags/etcd-flags.js';
import { wholeNumber } from './flags/parsers.js';
import {
  coordinatorFlags,
  demoFlags,
  nodeFlags,
  proxyFlags,
  serverFlags,
} from './flags/role-flags.js';
import { treeOf } from './flags/tree.js';
import { checkWitnessFlags } from './flags/witness-flags.js';
import { runTree } from './run.js';
import { shell } from './shell/shell.js';
import { print } from './terminal/output.js';
import { archive } from './verbs/archive-verbs.js';
import { auth, role, user } from './verbs/auth-verbs.js';
import { check } from './verbs/check-perf.js';
import { chain, cluster, member, upgrade } from './verbs/cluster-verbs.js';
import { compact } from './verbs/compact-verb.js';
import { history } from './verbs/history-verb.js';
import { exportVerb, importVerb } from './verbs/import-verb.js';
import { lease } from './verbs/lease-verbs.js';
import { elect, lock } from './verbs/lock-verbs.js';
import { log } from './verbs/log-verbs.js';
import { move } from './verbs/move-verbs.js';
import { quota } from './verbs/quota-verbs.js';
import { get, ls } from './verbs/read-verbs.js';
import { recover } from './verbs/recover-verb.js';
import { snapshot } from './verbs/snapshot-verbs.js';
import { endpoint, status, wait } from './verbs/status.js';
import { top } from './verbs/top-verb.js';
import { logLevel, trace } from './verbs/trace-verbs.js';
import { undo } from './verbs/undo-verb.js';
import { watch } from './verbs/watch-verb.js';
import { append, cas, del, incr, put, txn } from './verbs/write-verbs.js';

export function run(argv: readonly string[]): Promise<void> {
  return runTree(argv, program);
}

export async function runWorker(): Promise<void> {
  await (await import('./run-worker.js')).runWorker();
}

/* The code of these commands is loaded only if they run, so that the commands of clients start fast. */

const server = command('server', {
  help: 'Run a server. Give all servers of a cluster the same --cluster.',
  examples: [
    'server',
    'server --config /etc/keychaindb/server.json',
    'server --id s1 --data-dir data --listen 127.0.0.1:7400 --peer-listen 127.0.0.1:7100 --cluster s1=127.0.0.1:7100',
  ],
  flags: serverFlags,
  logsWarnings: true,
  takesLastValue: true,
  notes:
    "\nWithout flags it runs one server as etcd does: at localhost:2379, with its data in default.etcd. It also takes etcd's flags.",
  adapt: (added) => {
    acceptEtcdFlags(added);
    checkWitnessFlags(added);
  },
  async run(_, flags) {
    const { runServer } = await import('./roles.js');
    process.exit(await runServer(flags));
  },
});

const coordinator = command('coordinator', {
  help: 'Run a coordinator as a separate process.',
  examples: [
    'coordinator --id c1 --data-dir c1 --listen 127.0.0.1:7100 --initial-cluster c1=127.0.0.1:7100',
  ],
  flags: coordinatorFlags,
  logsWarnings: true,
  takesLastValue: true,
  async run(_, flags) {
    const { runCoordinator } = await import('./roles.js');
    await runCoordinator(flags);
    process.exit(exitCodes.ok);
  },
});

const node = command('node', {
  help: 'Run a chain node as a separate process.',
  examples: [
    'node --id n1 --data-dir n1 --listen 127.0.0.1:7200 --coordinators 127.0.0.1:7100 --join',
  ],
  flags: nodeFlags,
  logsWarnings: true,
  takesLastValue: true,
  async run(_, flags) {
    const { runNode } = await import('./roles.js');
    await runNode(flags);
    process.exit(exitCodes.ok);
  },
});

const proxy = command('proxy', {
  help: 'Run a proxy as a separate process.',
  examples: ['proxy --id p1 --listen 127.0.0.1:7400 --coordinators 127.0.0.1:7100'],
  flags: proxyFlags,
  logsWarnings: true,
  takesLastValue: true,
  async run(_, flags) {
    if ((flags.workers ?? 1) > 1) {
      const { runWorkers } = await import('./workers/workers.js');
      process.exit(await runWorkers(flags));
    }
    const { runProxy } = await import('./roles.js');
    await runProxy(flags);
    process.exit(exitCodes.ok);
  },
});

const demo = command('demo', {
  help: 'Run a whole cluster on this machine.',
  examples: ['demo', 'demo --secure --servers 5'],
  flags: demoFlags,
  takesLastValue: true,
  async run(_, flags) {
    const { runDemo } = await import('./demo/demo.js');
    await runDemo(flags);
    process.exit(exitCodes.ok);
  },
});

const lifetimeFlags = {
  '--days <count>': {
    help: 'Make the certificates valid for this many days.',
    parse: wholeNumber(1, 3_650),
    default: 365,
  },
} as const;

const certs = command('certs', {
  help: 'Make a CA, and certificates that it signs.',
  examples: [
    'certs server/s1=10.0.0.1,db1.example.com operator/root client/app',
    'certs --revoke s1 bob',
  ],
  args: {
    '<role/name=host,…...>': {
      help: 'Name each holder, and the hosts of a process. The role is server, operator, client, coordinator, node or proxy.',
    },
  },
  flags: {
    '--dir <dir>': {
      help: 'Write the files into this directory. If it has a CA, that one signs.',
      default: 'certs',
    },
    ...lifetimeFlags,
    '--revoke': {
      help: 'Make no certificate, but add all that these names have had to the revocation list ca.crl.',
      variable: false,
    },
  },
  async run({ 'role/name=host,…': holders }, flags) {
    const { makeCerts, revokeCerts } = await import('./verbs/certs.js');
    if (flags.revoke) {
      const { file, count } = await revokeCerts(holders, flags);
      const revoked = `${count} ${count === 1 ? 'certificate is' : 'certificates are'} revoked`;
      return print(`${file}: ${revoked}. Copy it to each server's --client-crl-file`);
    }
    print([join(flags.dir, 'ca.crt'), ...(await makeCerts(holders, flags))].join('\n'));
  },
});

const certSecrets = command('cert-secrets', {
  help: 'Make and renew certificates in Kubernetes secrets.',
  examples: ['cert-secrets --ca-secret db-ca db-tls:server=db.shop.svc db-app:app'],
  args: {
    '<secret:name=host,…...>': {
      help: 'Name each secret, its common name, and the hosts of a server. The command runs in a pod that may get, create and patch these secrets.',
    },
  },
  flags: {
    '--ca-secret <name>': { help: 'Keep the CA in this secret.', required: true },
    ...lifetimeFlags,
  },
  async run({ 'secret:name=host,…': requests }, flags) {
    const { podSecrets } = await import('./host/kubernetes-secrets.js');
    const { ensureCertSecrets } = await import('./verbs/cert-secrets.js');
    await ensureCertSecrets(podSecrets, requests, flags);
  },
});

/** The commands, by their heading in `keychaindb --help`. */
const commands: Readonly<Record<string, readonly CommandSpec[]>> = {
  'Servers:': [server, demo],
  'Keys:': [get, ls, history, watch, put, del, cas, incr, append, txn],
  'Leases and locks:': [lease, lock, elect],
  'Users and certificates:': [user, role, auth, certs, certSecrets],
  'Backups and data:': [undo, compact, quota, move, importVerb, exportVerb, snapshot, archive],
  'Cluster:': [status, wait, member, chain, upgrade, recover, endpoint],
  'Diagnosis:': [top, trace, logLevel, log, check],
  'Separate processes:': [coordinator, node, proxy, cluster],
  'Other:': [
    shell(program),
    command('version', {
      help: 'Print the version.',
      examples: ['version'],
      run: async () => print(version()),
    }),
    command('completion', {
      help: 'Print a completion script for a shell.',
      examples: ['completion bash > /etc/bash_completion.d/keychaindb'],
      args: { '<shell>': { choices: shellNames } },
      run: async ({ shell }) => print(completion(program(), shell)),
    }),
  ],
};

/** A new tree of all commands. */
export function program(): Command {
  return treeOf(commands);
}
