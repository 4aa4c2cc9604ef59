import { keyVersionJson } from '../../api/json/json.js';
import { authorText } from '../../base/author-text.js';
import { equalBytes, toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { kubernetesObject, treeOf } from '../../base/kubernetes-object.js';
import { shown } from '../../base/output-text.js';
import { columnsIn, escaped, say } from '../../base/terminal-text.js';
import type { KeychainClient, KeyVersion } from '../../client/client.js';
import { differenceOf } from '../../copy/undo/difference.js';
import { rangeOfName } from '../../model/operations/key-range.js';
import { archiveReadFlags } from '../flags/archive-flags.js';
import { print, terminalWidth } from '../terminal/output.js';
import { clientCommand } from './client-command.js';
import { type ArchiveFlags, archiveOption, openClusterArchive } from './past-changes.js';
import { localFlag, nodeFlag, readOptionsOf, showSecretsFlag } from './read-verbs.js';

/** The archive gives the oldest version first. Only the newest ones within so many bytes are kept to be printed. */
const archivedBytesMax = 256 << 20;
const versionBytes = 256;
const differenceLinesMax = 400;

export const history = clientCommand('history', {
  help: 'Print the versions of a key with their times and authors, newest first.',
  examples: ['history app/color', 'history app/color --archive /mnt/backup/prod'],
  args: { '<key>': {} },
  flags: {
    ...nodeFlag,
    ...localFlag,
    '--archive <url>': {
      help: 'Read the versions that the cluster has compacted from this archive.',
      variable: false,
    },
    ...archiveReadFlags,
    ...showSecretsFlag,
  },
  async run(client, { key }, flags) {
    const { archive: url } = flags;
    const table = new VersionTable(flags.output === 'json', flags.showSecrets === true);
    const options = { ...readOptionsOf(flags), withTime: true, withAuthor: true };
    let page = await client.history(key, options);
    for (;;) {
      const { versions, historyFrom } = page;
      // The cluster may have the version at the beginning of history without its log entry.
      const own = versions.filter(
        ({ revision }) => url === undefined || historyFrom <= 1 || revision > historyFrom,
      );
      table.add(own);
      if (!page.more || own.length < versions.length) break;
      page = await client.history(key, { ...options, before: table.oldest });
    }
    const isCompacted = page.historyFrom > 1;
    let note = '';
    if (isCompacted && url === undefined) {
      note = `history begins at revision ${page.historyFrom}; ${await archiveOption(client)} reads older versions`;
    } else if (isCompacted && url !== undefined) {
      const through = Math.min(page.historyFrom, table.oldest - 1);
      const { versions, from } = await archivedVersions(client, { key, through, url }, flags);
      table.add(versions);
      if (from > 1) note = `the archived history begins at revision ${from}`;
    }
    table.end();
    if (table.isEmpty)
      throw new KeychainError(
        'KEY_NOT_FOUND',
        `there is no version of ${JSON.stringify(key)}${note && `: ${note}`}`,
      );
    if (note !== '') say(note);
  },
});

/** Newest first, and the revision at which they begin. */
async function archivedVersions(
  client: KeychainClient,
  { key, through, url }: { readonly key: string; readonly through: number; readonly url: string },
  flags: ArchiveFlags,
): Promise<{ readonly versions: readonly KeyVersion[]; readonly from: number }> {
  const { readChanges } = await import('../../copy/archive/changes.js');
  const { archive, ...place } = await openClusterArchive(client, url, flags);
  try {
    const keys = rangeOfName(toMapKey(Buffer.from(key)));
    // Another timeline ends before the revisions of this cluster.
    const end = flags.timeline === undefined ? through : undefined;
    const { revision, entries, changes } = await readChanges(archive, {
      ...place,
      keys,
      after: 0,
      through: end,
    });
    const versions: KeyVersion[] = entries.map((entry) => ({ ...entry, deleted: false }));
    const bytesOf = ({ value }: KeyVersion): number => value.length + versionBytes;
    let [from, bytes] = [revision, versions.reduce((sum, each) => sum + bytesOf(each), 0)];
    for await (const { key: _, ...version } of changes) {
      if (version.revision > through) break;
      versions.push({ ...version, value: new Uint8Array(version.value) });
      bytes += bytesOf(version);
      if (bytes <= archivedBytesMax) continue;
      for (const dropped of versions.splice(0, Math.ceil(versions.length / 4)))
        bytes -= bytesOf(dropped);
      from = versions[0]?.revision ?? from;
    }
    if (from > revision)
      say('the key has too many versions to list: `log history ARCHIVE KEY` prints them all');
    return { versions: versions.reverse(), from };
  } finally {
    archive.close();
  }
}

/** Prints versions as they come. The column of the authors grows with them. */
class VersionTable {
  /** The revision of the last row. */
  oldest = Number.POSITIVE_INFINITY;
  readonly #isJson: boolean;
  #byColumns = 'BY'.length;

  readonly #showSecrets: boolean;
  /** The value of the last row, if it is an object of Kubernetes. Its fields wait for the version before it. */
  #object: Uint8Array | undefined;

  constructor(isJson: boolean, showSecrets: boolean) {
    this.#isJson = isJson;
    this.#showSecrets = showSecrets;
  }

  get isEmpty(): boolean {
    return this.oldest === Number.POSITIVE_INFINITY;
  }

  add(versions: readonly KeyVersion[]): void {
    const authors = versions.map(({ author }) => escaped(authorText(author)));
    for (const author of authors) this.#byColumns = Math.max(this.#byColumns, columnsIn(author));
    if (this.isEmpty && versions.length > 0 && !this.#isJson)
      print(this.#line(['REVISION', 'VERSION', 'TIME', 'BY', 'VALUE']));
    for (const [at, version] of versions.entries()) {
      this.#printFields(version.deleted ? undefined : version.value);
      print(this.#isJson ? keyVersionJson(version) : this.#row(version, authors[at] ?? ''));
      this.oldest = version.revision;
    }
  }

  end(): void {
    this.#printFields(undefined);
  }

  /** Below the row of an object: how it differs from the version before, or all its fields if there is none. */
  #printFields(before: Uint8Array | undefined): void {
    const [value, showSecrets] = [this.#object, this.#showSecrets];
    this.#object = undefined;
    if (value === undefined || (before !== undefined && equalBytes(before, value))) return;
    const lines =
      before === undefined
        ? treeOf(kubernetesObject(value, showSecrets)?.lines ?? [])
        : differenceOf({ present: before, value }, { showSecrets, linesMax: differenceLinesMax });
    for (const line of lines) print(`    ${escaped(line)}`);
  }

  #row({ revision, deleted, version, value, time }: KeyVersion, by: string): string {
    const when = time === undefined ? '-' : new Date(time).toJSON();
    if (deleted) return this.#line([`${revision}`, '', when, by, 'deleted']);
    const columns = Math.max(32, terminalWidth() - 50 - this.#byColumns);
    const title = kubernetesObject(value, this.#showSecrets)?.title;
    if (title !== undefined) this.#object = value;
    return this.#line([`${revision}`, `${version}`, when, by, title ?? shown(value, columns)]);
  }

  #line([revision = '', version = '', time = '', by = '', value]: readonly string[]): string {
    const author = by + ' '.repeat(this.#byColumns - columnsIn(by));
    return `${revision.padEnd(10)}  ${version.padEnd(8)}  ${time.padEnd(24)}  ${author}  ${value}`;
  }
}
