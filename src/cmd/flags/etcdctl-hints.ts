import type { Command } from 'commander';

/** What to do in place of the commands of etcdctl that we lack. */
const hints: ReadonlyMap<string, string> = new Map(
  Object.entries({
    alarm: '`keychaindb status` shows all problems. NOSPACE clears by itself when there is space.',
    compaction: 'Use `keychaindb compact REVISION`.',
    defrag: 'It is not needed: servers free disk space by themselves after a compaction.',
    downgrade: 'See "Going back" in docs/upgrade.md.',
    'make-mirror':
      'Use `keychaindb export` and `keychaindb import`, or see docs/moving-from-etcd.md.',
    'move-leader':
      'Use `keychaindb chain reorder ID…`: clients of etcd see the head as the leader.',
    'check datascale': 'The memory that data needs is in docs/deploy.md#sizing.',
    'endpoint hashkv':
      'Servers compare their data by themselves, and `keychaindb status` reports a difference.',
    'endpoint status': 'Use `keychaindb status`.',
    'member promote':
      'It is not needed: a new server serves and votes as soon as it has caught up.',
    'member update':
      'Change the address in --cluster on all servers, and restart the one that moves.',
    'role get': 'Use `keychaindb role ls`.',
    'role grant-permission': 'Use `keychaindb role grant ROLE ACCESS KEY`.',
    'role revoke-permission': 'Use `keychaindb role revoke ROLE KEY`.',
    'user get': 'Use `keychaindb user ls`.',
    'user grant-role': 'Use `keychaindb user grant USER ROLE`.',
    'user revoke-role': 'Use `keychaindb user revoke USER ROLE`.',
  }),
);

/** Words that people try, although neither program has such a command. */
const guesses: ReadonlyMap<string, string> = new Map(
  Object.entries({
    backup:
      '`keychaindb server --archive URL` backs up every second. `keychaindb snapshot save FILE` saves one backup.',
    restore:
      'For a lost cluster, use `keychaindb archive restore`, or `keychaindb snapshot restore` with a file. In a running one, `keychaindb undo` takes changes back.',
  }),
);

/** Puts a hint in place of Commander's guess, in the errors of this command and of the groups below it. */
export function hintAtEtcdctl(command: Command, path = ''): void {
  if (command.commands.length === 0) return;
  const { outputError } = command.configureOutput();
  command.configureOutput({
    outputError: (text, write) => outputError?.(withHint(text, path), write),
  });
  for (const each of command.commands) hintAtEtcdctl(each, `${path}${each.name()} `);
}

function withHint(text: string, path: string): string {
  const [error, word = ''] = /^error: unknown (?:command|option) '(.*)'/.exec(text) ?? [];
  const hint = hints.get(path + word);
  if (hint !== undefined) return `${error}\nThis is a command of etcdctl. ${hint}\n`;
  const guess = guesses.get(path + word);
  if (guess !== undefined) return `${error}\n${guess}\n`;
  if (!/^(--(endpoints|cacert|cert|key|user|write-out)|-w)(=|$)/.test(word)) return text;
  return `${error}\nPut flags after the command, as in \`keychaindb get KEY --endpoints HOST:PORT\`.\n`;
}
