import { statSync } from 'node:fs';
import { systemClock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import { shown } from '../../base/output-text.js';
import { Progress as ProgressBar } from '../../base/progress.js';
import { say } from '../../base/terminal-text.js';
import { decodeLines, openToRead } from '../../base/text-file.js';
import type { KeychainClient } from '../../client/client.js';
import { exportLines } from '../../copy/backup/export-lines.js';
import type { Imported } from '../../copy/backup/import-lines.js';
import type { CopiedAccounts } from '../../copy/import/accounts.js';
import { EtcdSource } from '../../copy/import/etcd-source.js';
import {
  type ImportEnd,
  importFrom,
  type Progress,
  type Report,
} from '../../copy/import/import.js';
import { countSelected, readState } from '../../copy/past/cluster.js';
import type { RangeEntry } from '../../gen/keychaindb/v1/kv.js';
import { KeySelection } from '../../model/operations/key-selection.js';
import type { FlagsOf } from '../flags/command.js';
import { hostPorts } from '../flags/parsers.js';
import { selectionFlags, selectionOf } from '../flags/selection-flags.js';
import { claimStdin, isStdin } from '../terminal/input.js';
import { print, printPaced, terminalWidth } from '../terminal/output.js';
import { stopSignal } from '../terminal/process.js';
import type { ClientFlags } from './client-command.js';
import { clientCommand } from './client-command.js';
import { etcdAddressOf, etcdLoginFlags } from './etcd-login.js';

export const exportVerb = clientCommand('export', {
  help: 'Print keys and values as lines of JSON, as of one revision.',
  flags: selectionFlags,
  examples: ['export --prefix app/ > app.jsonl', 'export --namespace shop > shop.jsonl'],
  // An argument might be meant as a file. Taken as a prefix, it would export nothing, and succeed.
  adapt: (added) => added.showHelpAfterError('(usage: keychaindb export --prefix PREFIX > FILE)'),
  async run(client, _, flags) {
    const keys = selectionOf([], flags) ?? KeySelection.all;
    const total = await countSelected(client, keys);
    const { entries } = await readState(client, keys, { revision: 0 });
    const progress = new ProgressBar({ unit: 'keys exported', total, printsData: true });
    let count = 0;
    async function* counted(): AsyncIterable<RangeEntry> {
      for await (const entry of entries) {
        count += 1;
        progress.at(count);
        yield entry;
      }
    }
    for await (const line of exportLines(counted(), client.leases)) await printPaced(line);
    say(`${count} keys`);
  },
});

const importFlags = {
  '--from-etcd <host:port,…>': {
    help: 'Copy the keys of these members of etcd 3.4 or newer, and follow their changes.',
    parse: hostPorts,
  },
  ...etcdLoginFlags,
  '--overwrite': { help: 'Replace the data that KeychainDB has.', default: false },
} as const;

type ImportFlags = ClientFlags & FlagsOf<typeof importFlags>;
type EtcdFlags = ImportFlags & { readonly fromEtcd: readonly string[] };

export const importVerb = clientCommand('import', {
  help: 'Store the keys of a file of `export`, or copy a running etcd.',
  args: { '[file]': { help: 'The file has lines of JSON; - means stdin.' } },
  flags: importFlags,
  examples: ['import app.jsonl', 'import --from-etcd 10.0.0.1:2379'],
  run(client, { file }, flags) {
    const { fromEtcd } = flags;
    if (file !== undefined && fromEtcd === undefined) return importFile(client, file, flags);
    if (file === undefined && fromEtcd !== undefined)
      return importEtcd(client, { ...flags, fromEtcd });
    const message = 'one of a file and --from-etcd is wanted; -: the lines come from stdin';
    throw new KeychainError('BAD_REQUEST', message);
  },
});

/** Ends with 3 if keys were left as they are. */
async function importFile(
  client: KeychainClient,
  file: string,
  flags: ImportFlags,
): Promise<number> {
  const bar = new ProgressBar({ unit: 'keys imported' });
  const name = file === '-' ? 'stdin' : file;
  const input = isStdin(file)
    ? claimStdin('the file to import')
    : (await openToRead(file)).createReadStream();
  const lines = decodeLines(input, name);
  const size = isStdin(file) ? 0 : statSync(file).size;
  const progress = ({ written, equal }: Imported): void => {
    const done = written + equal;
    // The total is an estimate, from the share of the file that was read.
    bar.at(done, size > 0 ? Math.ceil((done * size) / input.bytesRead) : undefined);
  };
  const { importLines } = await import('../../copy/backup/import-lines.js');
  const imported = await importLines({ name, lines, client, overwrite: flags.overwrite, progress });
  if (flags.output === 'json') print(JSON.stringify(imported));
  const { written, equal, kept, leased } = imported;
  say(`${written} keys written, ${equal} had their value already`);
  if (leased > 0)
    say(`${leased} keys were left out, because the file has no time for their leases`);
  if (kept === 0) return exitCodes.ok;
  say(`${kept} keys have another value and keep it: --overwrite replaces it`);
  return exitCodes.notFound;
}

/** Copies an etcd, and follows it until this process is interrupted. */
async function importEtcd(target: KeychainClient, flags: EtcdFlags): Promise<number> {
  const { overwrite } = flags;
  const source = new EtcdSource(await etcdAddressOf(flags.fromEtcd, '--from-etcd', flags));
  const signal = stopSignal();
  signal.addEventListener('abort', () =>
    say('ending: the last changes are copied, and both stores compared'),
  );
  const report = new ImportReport();
  try {
    const end = await importFrom({ source, target, report, clock: systemClock, signal, overwrite });
    const warnings = report.warn();
    if (flags.output === 'json') print(JSON.stringify({ ...end, warnings }));
    return finish(end);
  } catch (thrown) {
    say(report.atFailure());
    throw thrown;
  } finally {
    source.close();
  }
}

function finish({ revision, behind, kept, differences }: ImportEnd): number {
  const again = 'start the import again, with --overwrite';
  if (differences === undefined) {
    say(`the copy is not complete: ${again}`);
    return exitCodes.interrupted;
  }
  if (behind > 0) {
    say(
      `clients still write to etcd, and its revisions after ${revision} were not copied: stop them, and ${again}`,
    );
    return exitCodes.interrupted;
  }
  const { byClients, expiring, unexplained } = differences;
  if (unexplained > 0) {
    say(`${unexplained} keys differ from those of etcd: ${again}`);
    return exitCodes.unhealthy;
  }
  if (kept > 0) {
    say(
      `${kept} changes of etcd were left out: clients had written the same keys here. Check these keys in both stores`,
    );
    return exitCodes.notFound;
  }
  say(`compared: KeychainDB has all keys of etcd through its revision ${revision}`);
  if (byClients > 0) say(`clients have since written or deleted ${byClients} keys in KeychainDB`);
  if (expiring > 0)
    say(
      `${expiring} more keys have a lease that has expired in etcd: they stay until it expires here`,
    );
  say(
    'next: start the clients with the endpoints of KeychainDB. Stop etcd, and keep its data for a while',
  );
  return exitCodes.ok;
}

/** Keys that are named; the others are only counted. */
const namedMax = 20;

/** Tells the operator how far an import has come. */
class ImportReport implements Report {
  /** Undefined: the copy has not begun. */
  #keys: ProgressBar | undefined;
  readonly #revisions = new ProgressBar({ unit: 'revisions of etcd followed' });
  #compared: ProgressBar | undefined;
  #copied = 0;
  #warnings: readonly string[] = [];
  #named = 0;
  #isLevel = false;
  #last: Progress | undefined;

  accounts({ users, roles, warnings }: CopiedAccounts): void {
    if (users + roles > 0) {
      say(`copied ${users} users and ${roles} roles; later changes of them are not copied`);
    }
    this.#warnings = warnings;
    this.warn();
  }

  /** Said at the start, and again where the operator decides: before the clients move, and at the end. */
  warn(): readonly string[] {
    for (const warning of this.#warnings) say(`WARNING: ${warning}`);
    return this.#warnings;
  }

  copying(keys: number): void {
    this.#keys = new ProgressBar({ unit: 'keys read', total: keys });
    this.#isLevel = false;
    say(`copying ${keys} keys of etcd`);
  }

  comparing(keys: number): void {
    this.#compared ??= new ProgressBar({ unit: 'keys compared' });
    this.#compared.at(keys);
  }

  again(reason: string): void {
    say(`${reason}: copying again; only keys that differ are written`);
  }

  kept(key: Uint8Array): void {
    this.#named += 1;
    if (this.#named > namedMax) return;
    say(
      `left out, because a client has written this key to KeychainDB: ${shown(key, terminalWidth())}`,
    );
  }

  waiting(error: KeychainError): void {
    say(`${error.message}: trying again`);
  }

  progress(progress: Progress): void {
    this.#last = progress;
    if (this.#keys === undefined) return;
    const { revision, behind, read, written, leases } = progress;
    const isLevel = revision > 0 && behind === 0;
    if (isLevel && !this.#isLevel) {
      this.#isLevel = true;
      say(`level with etcd at its revision ${revision}: ${written} writes, ${leases} leases`);
      this.warn();
      say('changes go on being copied: stop the clients of etcd now, then end this with Ctrl+C');
      return;
    }
    if (revision === 0) this.#keys.at(read);
    else if (behind > 0) {
      this.#keys.clear();
      this.#copied ||= revision;
      this.#revisions.at(revision - this.#copied, revision - this.#copied + behind);
    } else this.#revisions.clear();
  }

  /** The text for an import that failed: it says how much was copied, and what to do. */
  atFailure(): string {
    const { written = 0, revision = 0 } = this.#last ?? {};
    if (this.#keys === undefined) return 'nothing was copied';
    const through = revision === 0 ? 'the copy is not complete' : `through revision ${revision}`;
    return `at least ${written} keys were written, ${through}: start the import again, with --overwrite`;
  }
}
