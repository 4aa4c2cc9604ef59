import { shown } from '../../../tools/log/text.js';
import {
  getLeaseJson,
  grantLeaseJson,
  keepAliveJson,
  leaseJson,
  putJson,
} from '../../api/json/json.js';
import { say } from '../../base/terminal-text.js';
import { ttlSecondsMax } from '../../data/lease.js';
import type { LeaseStatus } from '../../gen/keychaindb/v1/kv.js';
import type { CommandSpec } from '../flags/command.js';
import { isBareNumber, millisecondsOf, wholeNumber } from '../flags/parsers.js';
import { print, table, terminalWidth } from '../terminal/output.js';
import { clientCommand } from './client-command.js';

const idArgument = {
  '<id>': { help: 'decimal; hexadecimal after 0x, or if it has a letter', parse: leaseId },
} as const;

export const lease: CommandSpec = {
  name: 'lease',
  help: 'leases: their keys go when no keepalives come any more',
  examples: ['lease grant 60', 'lease show 0x694d77aa9e38260f'],
  subcommands: [
    clientCommand('grant', {
      help: 'grant a lease, and print its id',
      args: { '<ttl>': { help: 'time without a keepalive: seconds, or 1m30s', parse: ttlOf } },
      flags: {
        '--id <id>': {
          help: 'a number of at most 64 bits; else the cluster chooses one',
          parse: leaseId,
          variable: 'withdrawn',
        },
      },
      async run({ leases }, { ttl }, { id, output }) {
        const response = await leases.grant(ttl, id === undefined ? {} : { id });
        print(output === 'json' ? grantLeaseJson(response) : response.id);
      },
    }),
    clientCommand('keep-alive', {
      help: 'send keepalives until interrupted',
      args: idArgument,
      flags: { '--once': { help: 'send only one', default: false } },
      async run({ leases }, { id }, { once, output }) {
        for await (const response of leases.keepAlives(id)) {
          const text = `lease ${id} lasts ${response.ttlSeconds} s`;
          print(output === 'json' ? keepAliveJson(response) : text);
          if (once) break;
        }
      },
    }),
    clientCommand('revoke', {
      help: 'revoke a lease, and delete its keys',
      args: idArgument,
      async run({ leases }, { id }, { output }) {
        const response = await leases.revoke(id);
        print(output === 'json' ? putJson(response) : `revoked, revision ${response.revision}`);
      },
    }),
    clientCommand('show', {
      help: 'print how long a lease lasts, and its keys',
      alias: 'timetolive',
      args: idArgument,
      async run({ leases }, { id }, { output }) {
        const response = await leases.get(id, { withKeys: true });
        if (output === 'json') return print(getLeaseJson(response));
        print(tableOf(response.lease === undefined ? [] : [response.lease]));
        say(`hexadecimal id, as in etcdctl: 0x${BigInt(id).toString(16).padStart(16, '0')}`);
        for (const key of response.keys) print(shown(key, terminalWidth()));
      },
    }),
    clientCommand('ls', {
      help: 'print all leases',
      alias: 'list',
      async run(client, _, { output }) {
        const { leases } = await client.leases.list();
        if (output === 'table') print(tableOf(leases));
        else for (const each of leases) print(leaseJson(each));
      },
    }),
  ],
};

/** The decimal form of a typed id. etcdctl prints ids in hexadecimal. The client refuses what is no id. */
export function leaseId(text: string): string {
  const digits = /^0x([\da-f]+)$/i.exec(text)?.[1] ?? /^\d*[a-f][\da-f]*$/i.exec(text)?.[0];
  return digits === undefined ? text : BigInt(`0x${digits}`).toString();
}

function ttlOf(text: string): number {
  const seconds = isBareNumber(text) ? text : `${millisecondsOf(text) / 1_000}`;
  return wholeNumber(1, ttlSecondsMax)(seconds);
}

function tableOf(leases: readonly LeaseStatus[]): string {
  return table(
    ['LEASE', 'SECONDS', 'LEFT', 'KEYS'],
    leases.map(({ id, ttlSeconds, leftMs, keyCount }) => [
      ...[id, `${ttlSeconds}`, `${Math.ceil(leftMs / 1_000)}`, `${keyCount}`],
    ]),
  );
}
