import { Command } from 'commander';
import { durationTo, flag, hostPorts } from '../flags/options.js';
import { failed } from '../terminal/process.js';
import { shellCall } from '../terminal/shell-call.js';
import { missingCluster } from './missing-cluster.js';
import { untrustedCluster } from './untrusted-cluster.js';
import type { ClientFlags } from './verbs.js';

const requestTimeout = durationTo(60_000, '60s', 100);

/** A verb of the client, with flags for where to ask, for how long, and how to print. */
export function client(name: string, description: string, timeout = requestTimeout): Command {
  return new Command(name)
    .description(description)
    .addOption(
      flag('--endpoints <host:port,…>', 'addresses of servers or proxies')
        .argParser(hostPorts)
        .default(['127.0.0.1:7400'], '127.0.0.1:7400'),
    )
    .addOption(flag('--cacert <file>', 'CA of the servers: connect with TLS'))
    .addOption(flag('--cert <file>', 'client certificate'))
    .addOption(flag('--key <file>', 'the key of --cert'))
    .addOption(
      flag('--timeout <time>', 'deadline of the command: 2s, 500ms')
        .argParser(timeout)
        .default(5_000, '5s'),
    )
    .addOption(flag('--user <name>', 'log in as this user'))
    .addOption(flag('--password-file <file>', 'its first line is the password; -: stdin'))
    .addOption(
      flag('-o, --output <format>', 'table or json').choices(['table', 'json']).default('table'),
    );
}

/** Runs a verb of the client; the verb returns the exit code. Ends the process at once if there is no cluster to ask. */
export function verb<Args extends readonly unknown[], Flags = ClientFlags>(
  action: (...args: [...Args, Flags]) => Promise<number>,
): (this: Command, ...args: [...Args, Flags]) => Promise<void> {
  const run = patientVerb(action);
  return function (...args) {
    // The shell has looked for the cluster when it began.
    if (shellCall() !== undefined) return run(...args);
    const flags = this.opts<ClientFlags>();
    // The verb itself reports files of certificates that are no good.
    const looks = [missingCluster(flags.endpoints), untrustedCluster(flags).catch(() => undefined)];
    // The first error ends the verb; without one it goes on.
    for (const look of looks)
      void look.then((error) => {
        // The verb has open timers and connections, and would go on trying until its time is up.
        if (error !== undefined) process.exit(failed(error));
      });
    return run(...args);
  };
}

/** Like `verb`, for a verb that waits for a cluster which does not run yet. */
export function patientVerb<Args extends readonly unknown[], Flags = ClientFlags>(
  action: (...args: [...Args, Flags]) => Promise<number>,
): (...args: [...Args, Flags]) => Promise<void> {
  return async (...args) => {
    process.exitCode = await action(...args);
  };
}
