import { statSync } from 'node:fs';
import { shown } from '../../../tools/log/text.js';
import type { Imported } from '../../backup/import-lines.js';
import { lineOf } from '../../backup/key-line.js';
import { systemClock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import { Progress as ProgressBar } from '../../base/progress.js';
import { say } from '../../base/terminal-text.js';
import { decodeLines, openToRead } from '../../base/text-file.js';
import type { KeychainClient } from '../../client/client.js';
import type { CopiedAccounts } from '../../import/accounts.js';
import type { EtcdAddress } from '../../import/etcd-connection.js';
import { EtcdSource } from '../../import/etcd-source.js';
import { importFrom, type Progress, type Report } from '../../import/import.js';
import { Certificates } from '../../net/tls/certificates.js';
import type { FlagsOf } from '../flags/command.js';
import { hostPort } from '../flags/parsers.js';
import { claimStdin, isStdin } from '../terminal/input.js';
import { print, printPaced, terminalWidth } from '../terminal/output.js';
import { stopSignal } from '../terminal/process.js';
import type { ClientFlags } from './client-command.js';
import { clientCommand } from './client-command.js';
import { countKeys } from './read-verbs.js';

/** Keys in one answer, and milliseconds that it may take. */
const page = { limit: 1_000, timeoutMs: 60_000 };

export const exportVerb = clientCommand('export', {
  help: 'print keys and values as lines of JSON, as of one revision',
  flags: { '--prefix <prefix>': { help: 'only keys with this prefix' } },
  examples: ['export --prefix app/ > app.jsonl'],
  async run(client, _, { prefix = '' }) {
    const total = await countKeys(client, prefix);
    const progress = new ProgressBar({ unit: 'keys exported', total, printsData: true });
    let count = 0;
    for await (const entry of client.entries({ ...page, prefix })) {
      count += 1;
      progress.at(count);
      await printPaced(lineOf(entry));
    }
    say(`${count} keys`);
  },
});

const importFlags = {
  '--from-etcd <host:port>': {
    help: 'copy this member of etcd 3.4 or newer, and follow its changes',
    parse: hostPort,
  },
  '--etcd-user <name:password>': {
    help: 'a user of etcd who may read all keys; root also copies the users',
  },
  '--etcd-cacert <file>': { help: 'use TLS; the authority that etcd trusts, as PEM' },
  '--etcd-cert <file>': { help: 'use TLS, with this certificate of the client' },
  '--etcd-key <file>': { help: 'the key of this certificate' },
  '--overwrite': { help: 'replace the data that KeychainDB has', default: false },
} as const;

type ImportFlags = ClientFlags & FlagsOf<typeof importFlags>;
type EtcdFlags = ImportFlags & { readonly fromEtcd: string };

export const importVerb = clientCommand('import', {
  help: 'store the keys of a file of `export`, or copy a running etcd',
  args: { '[file]': { help: 'lines of JSON; -: stdin' } },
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
  const { importLines } = await import('../../backup/import-lines.js');
  const imported = await importLines({ name, lines, client, overwrite: flags.overwrite, progress });
  if (flags.output === 'json') print(JSON.stringify(imported));
  const { written, equal, kept, leased } = imported;
  say(`${written} keys written, ${equal} had their value already`);
  if (leased > 0) say(`${leased} keys of leases were left out: their clients write them again`);
  if (kept === 0) return exitCodes.ok;
  say(`${kept} keys have another value and keep it: --overwrite replaces it`);
  return exitCodes.notFound;
}

/** Copies an etcd, and follows it until this process is interrupted. */
async function importEtcd(target: KeychainClient, flags: EtcdFlags): Promise<number> {
  const { overwrite } = flags;
  const signal = stopSignal();
  const source = new EtcdSource(addressOf(flags));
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

function finish({ revision, behind, kept }: Progress): number {
  if (revision === 0) {
    say('the copy is not complete: start the import again, with --overwrite');
    return exitCodes.interrupted;
  }
  if (kept > 0)
    say(`${kept} changes of etcd were left out: clients had written the same keys here`);
  if (behind > 0) {
    say(
      `${behind} newer revisions of etcd were not copied: start the import again, with --overwrite`,
    );
    return exitCodes.interrupted;
  }
  say(`KeychainDB has all keys of etcd through its revision ${revision}`);
  say('next: see that no client uses etcd any more, then stop etcd, and keep its data for a while');
  return exitCodes.ok;
}

function addressOf(flags: EtcdFlags): EtcdAddress {
  const { fromEtcd, etcdUser: user, etcdCacert: cacert, etcdCert: cert, etcdKey: key } = flags;
  const isTls = (cacert ?? cert ?? key) !== undefined || flags.https?.includes('--from-etcd');
  if ((cert === undefined) !== (key === undefined)) {
    throw new KeychainError('BAD_REQUEST', '--etcd-cert and --etcd-key belong together');
  }
  const pem = new Certificates({ ca: cacert, cert, key }).contents;
  const tls = {
    ...(pem.ca !== undefined && { ca: Buffer.from(pem.ca) }),
    ...(pem.cert !== undefined && { certificate: Buffer.from(pem.cert) }),
    ...(pem.key !== undefined && { key: Buffer.from(pem.key) }),
  };
  return {
    ...{ address: fromEtcd, clock: systemClock, say },
    ...(isTls && { tls }),
    ...(user !== undefined && { user: userOf(user) }),
  };
}

function userOf(text: string): { readonly name: string; readonly password: string } {
  const colon = text.indexOf(':');
  if (colon < 1) throw new KeychainError('BAD_REQUEST', '--etcd-user: NAME:PASSWORD is wanted');
  return { name: text.slice(0, colon), password: text.slice(colon + 1) };
}

/** Keys that are named; the others are only counted. */
const namedMax = 20;

/** Tells the operator how far an import has come. */
class ImportReport implements Report {
  /** Undefined: the copy has not begun. */
  #keys: ProgressBar | undefined;
  readonly #revisions = new ProgressBar({ unit: 'revisions of etcd followed' });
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
      say('changes go on being copied: move the clients now, then end this with Ctrl+C');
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
    if (written === 0) return 'nothing was copied';
    const through = revision === 0 ? 'the copy is not complete' : `through revision ${revision}`;
    return `${written} keys were written, ${through}: start the import again, with --overwrite`;
  }
}
