import type { CommandSpec } from './flags/command.js';

/* The commands that scripts run often. They have a small bundle of their own, and each loads only its module. */

export const frequent: Readonly<Record<string, () => Promise<CommandSpec>>> = {
  get: async () => (await import('./verbs/read-verbs.js')).get,
  ls: async () => (await import('./verbs/read-verbs.js')).ls,
  watch: async () => (await import('./verbs/watch-verb.js')).watch,
  history: async () => (await import('./verbs/history-verb.js')).history,
  put: async () => (await import('./verbs/write-verbs.js')).put,
  del: async () => (await import('./verbs/write-verbs.js')).del,
  cas: async () => (await import('./verbs/write-verbs.js')).cas,
  incr: async () => (await import('./verbs/write-verbs.js')).incr,
  append: async () => (await import('./verbs/write-verbs.js')).append,
  txn: async () => (await import('./verbs/write-verbs.js')).txn,
  compact: async () => (await import('./verbs/compact-verb.js')).compact,
  lease: async () => (await import('./verbs/lease-verbs.js')).lease,
  lock: async () => (await import('./verbs/lock-verbs.js')).lock,
  elect: async () => (await import('./verbs/lock-verbs.js')).elect,
  status: async () => (await import('./verbs/status.js')).status,
  wait: async () => (await import('./verbs/status.js')).wait,
  endpoint: async () => (await import('./verbs/status.js')).endpoint,
};

/** A file that KEYCHAINDB_CONFIG names may have the flags of any command, so it needs the whole program. */
export function isFrequent([, , word = '']: readonly string[]): boolean {
  return (
    !process.env['KEYCHAINDB_CONFIG'] && (word === '--version' || Object.hasOwn(frequent, word))
  );
}

export async function run(argv: readonly string[]): Promise<void> {
  const load = frequent[argv[2] ?? ''];
  const { runTree } = await import('./run.js');
  const { treeOf } = await import('./flags/tree.js');
  await runTree(argv, async () => treeOf({ 'Commands:': load ? [await load()] : [] }));
}
