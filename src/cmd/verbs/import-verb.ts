import { statSync } from 'node:fs';
import type { Command } from 'commander';
import { shown } from '../../../tools/log/text.js';
import type { Imported } from '../../backup/import-lines.js';
import { systemClock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import { say } from '../../base/terminal-text.js';
import { decodeLines, openToRead } from '../../base/text-file.js';
import type { EtcdAddress } from '../../import/etcd-connection.js';
import { EtcdSource } from '../../import/etcd-source.js';
import { importFrom, type Progress } from '../../import/import.js';
import { Certificates } from '../../net/tls/certificates.js';
import { flag, hostPort } from '../flags/options.js';
import { failed, untilStopped } from '../terminal/process.js';
import { claimStdin, isStdin } from '../terminal/stdin.js';
import { client, verb } from './client-command.js';
import { ImportReport } from './import-report.js';
import { Steps } from './long-verb.js';
import { type ClientFlags, print, terminalWidth, withClient } from './verbs.js';

interface ImportFlags extends ClientFlags {
  readonly fromEtcd?: string;
  readonly etcdUser?: string;
  readonly etcdCacert?: string;
  readonly etcdCert?: string;
  readonly etcdKey?: string;
  readonly overwrite: boolean;
}

/** Stores the keys of a file; or copies an etcd, and follows it until it is interrupted. */
export function importVerb(): Command {
  return client('import', 'store the keys of a file of `export`, or copy a running etcd')
    .argument('[file]', 'lines of JSON; -: stdin')
    .addOption(
      flag(
        '--from-etcd <host:port>',
        'copy this member of etcd 3.4 or newer, and follow its changes',
      ).argParser(hostPort),
    )
    .addOption(
      flag(
        '--etcd-user <name:password>',
        'a user of etcd who may read all keys; root also copies the users',
      ),
    )
    .addOption(flag('--etcd-cacert <file>', 'use TLS; the authority that etcd trusts, as PEM'))
    .addOption(flag('--etcd-cert <file>', 'use TLS, with this certificate of the client'))
    .addOption(flag('--etcd-key <file>', 'the key of this certificate'))
    .addOption(flag('--overwrite', 'replace the data that KeychainDB has').default(false))
    .action(verb(run));
}

function run(file: string | undefined, flags: ImportFlags): Promise<number> {
  const { fromEtcd } = flags;
  if (file !== undefined && fromEtcd === undefined) return runLines(file, flags);
  if (file === undefined && fromEtcd !== undefined) return runEtcd({ ...flags, fromEtcd });
  const message = 'one of a file and --from-etcd is wanted; -: the lines come from stdin';
  return Promise.resolve(failed(new KeychainError('BAD_REQUEST', message)));
}

/** Ends with 3 if keys were left as they are. */
function runLines(file: string, flags: ImportFlags): Promise<number> {
  const steps = new Steps('keys imported');
  const name = file === '-' ? 'stdin' : file;
  return withClient(flags, async (client) => {
    const input = isStdin(file)
      ? claimStdin('the file to import')
      : (await openToRead(file)).createReadStream();
    const lines = decodeLines(input, name);
    const size = isStdin(file) ? 0 : statSync(file).size;
    const progress = ({ written, equal }: Imported): void => {
      const done = written + equal;
      // The total is an estimate, from the share of the file that was read.
      steps.progress(done, size > 0 ? Math.ceil((done * size) / input.bytesRead) : undefined);
    };
    const options = { name, lines, client, overwrite: flags.overwrite, progress };
    const { importLines } = await import('../../backup/import-lines.js');
    const imported = await importLines(options);
    if (flags.output === 'json') print(JSON.stringify(imported));
    const { written, equal, kept, leased } = imported;
    say(`${written} keys written, ${equal} had their value already`);
    if (leased > 0) say(`${leased} keys of leases were left out: their clients write them again`);
    if (kept === 0) return exitCodes.ok;
    say(`${kept} keys have another value and keep it: --overwrite replaces it`);
    return exitCodes.notFound;
  });
}

type EtcdFlags = ImportFlags & { readonly fromEtcd: string };

function runEtcd(flags: EtcdFlags): Promise<number> {
  const stopping = new AbortController();
  void untilStopped().then(() => stopping.abort());
  return withClient(flags, async (target) => {
    const source = new EtcdSource(addressOf(flags));
    const report = new ImportReport((key) => shown(key, terminalWidth()));
    try {
      const end = await importFrom({
        ...{ source, target, report, clock: systemClock, signal: stopping.signal },
        overwrite: flags.overwrite,
      });
      const warnings = report.warn();
      if (flags.output === 'json') print(JSON.stringify({ ...end, warnings }));
      return finish(end);
    } catch (thrown) {
      say(report.atFailure());
      throw thrown;
    } finally {
      source.close();
    }
  });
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
