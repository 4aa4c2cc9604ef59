import { Command } from 'commander';
import { shown } from '../../../tools/log/text.js';
import {
  getLeaseJson,
  grantLeaseJson,
  keepAliveJson,
  leaseJson,
  putJson,
} from '../../api/json/json.js';
import { exitCodes } from '../../base/exit-codes.js';
import { say } from '../../base/terminal-text.js';
import { ttlSecondsMax } from '../../data/lease.js';
import type { LeaseStatus } from '../../gen/keychaindb/v1/kv.js';
import { explicitFlag, flag, isBareNumber, millisecondsOf, wholeNumber } from '../flags/options.js';
import { table } from '../terminal/table.js';
import { client, verb } from './client-command.js';
import { type ClientFlags, print, terminalWidth, withClient } from './verbs.js';

/** The verbs of leases. */
export function lease(): Command {
  const command = new Command('lease').description(
    'leases: their keys go when no keepalives come any more',
  );
  command.addCommand(
    client('grant', 'grant a lease, and print its id')
      .argument('<ttl>', 'time without a keepalive: seconds, or 1m30s', ttlOf)
      .addOption(
        explicitFlag(
          '--id <id>',
          'a number of at most 64 bits; else the cluster chooses one',
        ).argParser(leaseId),
      )
      .action(verb(grant)),
  );
  command.addCommand(
    client('keep-alive', 'send keepalives until interrupted')
      .argument('<id>', 'decimal; hexadecimal after 0x, or if it has a letter', leaseId)
      .addOption(flag('--once', 'send only one').default(false))
      .action(verb(keepAlive)),
  );
  command.addCommand(
    client('revoke', 'revoke a lease, and delete its keys')
      .argument('<id>', 'decimal; hexadecimal after 0x, or if it has a letter', leaseId)
      .action(verb(revoke)),
  );
  command.addCommand(
    client('show', 'print how long a lease lasts, and its keys')
      .alias('timetolive')
      .argument('<id>', 'decimal; hexadecimal after 0x, or if it has a letter', leaseId)
      .action(verb(show)),
  );
  command.addCommand(client('ls', 'print all leases').alias('list').action(verb(list)));
  return command;
}

/** The decimal form of a typed id. etcdctl prints ids in hexadecimal. The client refuses what is no id. */
export function leaseId(text: string): string {
  const digits = /^0x([\da-f]+)$/i.exec(text)?.[1] ?? /^\d*[a-f][\da-f]*$/i.exec(text)?.[0];
  return digits === undefined ? text : BigInt(`0x${digits}`).toString();
}

function ttlOf(text: string): number {
  return wholeNumber(
    1,
    ttlSecondsMax,
  )(isBareNumber(text) ? text : `${millisecondsOf(text) / 1_000}`);
}

function grant(ttl: number, flags: ClientFlags & { readonly id?: string }): Promise<number> {
  const { id, output } = flags;
  return withClient(flags, async ({ leases }) => {
    const response = await leases.grant(ttl, id === undefined ? {} : { id });
    print(output === 'json' ? grantLeaseJson(response) : response.id);
    return exitCodes.ok;
  });
}

function keepAlive(id: string, flags: ClientFlags & { readonly once: boolean }): Promise<number> {
  return withClient(flags, async ({ leases }) => {
    for await (const response of leases.keepAlives(id)) {
      const text = `lease ${id} lasts ${response.ttlSeconds} s`;
      print(flags.output === 'json' ? keepAliveJson(response) : text);
      if (flags.once) break;
    }
    return exitCodes.ok;
  });
}

function revoke(id: string, flags: ClientFlags): Promise<number> {
  return withClient(flags, async ({ leases }) => {
    const response = await leases.revoke(id);
    print(flags.output === 'json' ? putJson(response) : `revoked, revision ${response.revision}`);
    return exitCodes.ok;
  });
}

function show(id: string, flags: ClientFlags): Promise<number> {
  return withClient(flags, async ({ leases }) => {
    const response = await leases.get(id, { withKeys: true });
    if (flags.output === 'json') print(getLeaseJson(response));
    else {
      const { lease, keys } = response;
      print(tableOf(lease === undefined ? [] : [lease]));
      say(`hexadecimal id, as in etcdctl: 0x${BigInt(id).toString(16).padStart(16, '0')}`);
      for (const key of keys) print(shown(key, terminalWidth()));
    }
    return exitCodes.ok;
  });
}

/** As JSON one object a line. */
function list(flags: ClientFlags): Promise<number> {
  return withClient(flags, async (client) => {
    const { leases } = await client.leases.list();
    if (flags.output === 'table') print(tableOf(leases));
    else for (const each of leases) print(leaseJson(each));
    return exitCodes.ok;
  });
}

function tableOf(leases: readonly LeaseStatus[]): string {
  return table(
    ['LEASE', 'SECONDS', 'LEFT', 'KEYS'],
    leases.map(({ id, ttlSeconds, leftMs, keyCount }) => [
      ...[id, `${ttlSeconds}`, `${Math.ceil(leftMs / 1_000)}`, `${keyCount}`],
    ]),
  );
}
