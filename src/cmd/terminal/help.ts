import type { Command } from 'commander';

/** The commands of `keychaindb --help`, by heading. */
const groups: Readonly<Record<string, string>> = {
  'Servers:': 'server coordinator node proxy demo',
  'Keys:': 'get ls history watch put del cas incr append txn',
  'Leases and locks:': 'lease lock elect',
  'Users and certificates:': 'user role auth certs',
  'Backups and data:': 'compact import export snapshot',
  'Cluster:': 'status wait chain cluster member endpoint',
  'Diagnosis:': 'trace log-level log check',
};

const examples: Readonly<Record<string, readonly string[]>> = {
  keychaindb: ['demo', 'put app/color blue', 'get app/ --prefix', 'status', 'get --help'],
  get: ['get app/color', 'get app/ --prefix --keys-only --limit 10', 'get a m --count-only'],
  put: ['put app/color blue', 'put app/config - < config.yaml', 'put session/7 alice --ttl 30s'],
  del: ['del app/color', 'del app/ --prefix'],
  watch: ['watch app/ --prefix', 'watch app/config -- systemctl reload app'],
  lease: ['lease grant 60', 'lease show 0x694d77aa9e38260f'],
  lock: ['lock migration --ttl 30s -- ./migrate.sh'],
  snapshot: ['snapshot save backup.db', 'snapshot save - | gzip > backup.db.gz'],
  export: ['export --prefix app/ > app.jsonl'],
  import: ['import app.jsonl', 'import --from-etcd 10.0.0.1:2379'],
  wait: ['wait --timeout 5m'],
};

const connectionFlags = /^--(endpoints|cacert|cert|key|timeout|user|password-file)$/;

/** Sorts the commands and the flags of connections under headings, and adds examples. */
export function arrangeHelp(root: Command): void {
  root.commandsGroup('Other:').helpCommand(true);
  for (const command of root.commands) {
    const group = Object.entries(groups).find(([, all]) => all.split(' ').includes(command.name()));
    command.helpGroup(group?.[0] ?? 'Other:');
  }
  for (const command of [root, ...root.commands]) {
    const lines = examples[command.name()]?.map((line) => `  keychaindb ${line}`);
    if (lines !== undefined) command.addHelpText('after', `\nExamples:\n${lines.join('\n')}`);
  }
  groupFlags(root);
}

function groupFlags({ options, commands }: Command): void {
  commands.forEach(groupFlags);
  if (!options.some(({ long }) => long === '--endpoints')) return;
  for (const option of options) {
    if (connectionFlags.test(option.long ?? '')) option.helpGroup('Connection:');
  }
}
