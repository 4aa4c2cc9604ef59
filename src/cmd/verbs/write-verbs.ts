import { type Command, InvalidArgumentError } from 'commander';
import { KeychainError } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import { explicitFlag, flag, isBareNumber, millisecondsOf, missingUnit } from '../flags/options.js';
import { client, verb } from './client-command.js';
import { leaseId } from './lease-verbs.js';
import * as verbs from './verbs.js';

export function put(): Command {
  return client('put', 'store a value; - reads it from stdin')
    .argument('<key>')
    .argument('<value>')
    .addOption(flag('--lease <id>', 'delete the key when this lease expires').argParser(leaseId))
    .addOption(
      explicitFlag('--ttl <time>', 'delete the key after this time, with a lease of its own')
        .argParser(ttlSeconds)
        .conflicts('lease'),
    )
    .addOption(flag('--trace', 'draw the path of this write through the cluster').default(false))
    .action(verb(verbs.put));
}

function ttlSeconds(text: string): number {
  const seconds = millisecondsOf(text) / 1_000;
  if (Number.isInteger(seconds) && seconds >= 1) return seconds;
  if (isBareNumber(text)) throw missingUnit(text);
  throw new InvalidArgumentError('whole seconds are wanted, such as 30s, 5m or 1h.');
}

export function del(): Command {
  return client('del', 'delete a key, or all keys with a prefix')
    .alias('delete')
    .argument('<key>')
    .addOption(explicitFlag('--prefix', 'delete all keys that begin with <key>').default(false))
    .action(verb(runDel));
}

function runDel(
  key: string,
  flags: verbs.ClientFlags & { readonly prefix: boolean },
): Promise<number> {
  if (!flags.prefix) return verbs.del(key, flags);
  return verbs.withClient(flags, async (client) => {
    // An unset variable in a script must not delete everything.
    if (key === '') {
      throw new KeychainError('BAD_REQUEST', 'the prefix is empty: to delete all keys, use txn');
    }
    const { results, revision } = await client.txn({ success: [{ deleteRange: { prefix: key } }] });
    const deleted = results[0]?.deleted ?? 0;
    const json = JSON.stringify({ revision: `${revision}`, deleted: `${deleted}` });
    verbs.print(flags.output === 'json' ? json : `${deleted} deleted, revision ${revision}`);
    return exitCodes.ok;
  });
}
