import { keyVersionJson } from '../../api/json/json.js';
import { authorText } from '../../base/author-text.js';
import { equalBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { holdsSecret, kubernetesObject, treeOf } from '../../base/kubernetes-object.js';
import { shown } from '../../base/output-text.js';
import { columnsIn, escaped } from '../../base/terminal-text.js';
import type { KeyVersion } from '../../client/client.js';
import { differenceOf } from '../../copy/undo/difference.js';
import { wholeNumber } from '../flags/parsers.js';
import { printPaced, terminalWidth } from '../terminal/output.js';
import { clientCommand } from './client-command.js';
import { notice, pastFlags, pastOf } from './past-flags.js';
import { localFlag, nodeFlag, readOptionsOf, showSecretsFlag } from './read-verbs.js';

const differenceLinesMax = 400;

export const history = clientCommand('history', {
  help: 'Print the versions of a key with their times and authors, newest first.',
  examples: ['history app/color', 'history app/color --limit 5 --archive /mnt/backup/prod'],
  args: { '<key>': {} },
  flags: {
    '--limit <count>': {
      help: 'Print at most this many versions; 0 prints all.',
      parse: wholeNumber(0),
      default: 0,
      variable: false,
    },
    ...nodeFlag,
    ...localFlag,
    ...pastFlags,
    ...showSecretsFlag,
  },
  async run(client, { key }, flags) {
    const table = new VersionTable(flags.output === 'json', flags.showSecrets === true);
    const options = { ...readOptionsOf(flags), timeline: flags.timeline };
    let left = flags.limit || Infinity;
    let hasAnswered = false;
    let note = '';
    try {
      for await (const page of pastOf(client, flags).versions(Buffer.from(key), options)) {
        hasAnswered = true;
        await table.add(page.slice(0, left));
        left -= page.length;
        if (left <= 0) break;
      }
    } catch (thrown) {
      // Without --archive, the versions that the cluster has are an answer.
      const { reason, message } = KeychainError.from(thrown);
      if (!hasAnswered || reason !== 'COMPACTED' || flags.archive !== undefined) throw thrown;
      note = message;
    }
    await table.end();
    if (table.isEmpty)
      throw new KeychainError(
        'KEY_NOT_FOUND',
        `there is no version of ${JSON.stringify(key)}${note && `: ${note}`}`,
      );
    if (note !== '') notice(note);
  },
});

/** Prints versions as they come. The column of the authors grows with them. */
class VersionTable {
  isEmpty = true;
  readonly #isJson: boolean;
  #byColumns = 'BY'.length;

  readonly #showSecrets: boolean;
  /** The value of the last row, if it is an object of Kubernetes. Its fields wait for the version before it. */
  #object: Uint8Array | undefined;

  constructor(isJson: boolean, showSecrets: boolean) {
    this.#isJson = isJson;
    this.#showSecrets = showSecrets;
  }

  async add(versions: readonly KeyVersion[]): Promise<void> {
    const authors = versions.map(({ author }) => escaped(authorText(author)));
    for (const author of authors) this.#byColumns = Math.max(this.#byColumns, columnsIn(author));
    if (this.isEmpty && versions.length > 0 && !this.#isJson)
      await printPaced(this.#line(['REVISION', 'VERSION', 'TIME', 'BY', 'VALUE']));
    for (const [at, version] of versions.entries()) {
      await this.#printFields(version.deleted ? undefined : version.value);
      await printPaced(this.#isJson ? this.#json(version) : this.#row(version, authors[at] ?? ''));
      this.isEmpty = false;
    }
  }

  end(): Promise<void> {
    return this.#printFields(undefined);
  }

  /** Below the row of an object: how it differs from the version before, or all its fields if there is none. */
  async #printFields(before: Uint8Array | undefined): Promise<void> {
    const [value, showSecrets] = [this.#object, this.#showSecrets];
    this.#object = undefined;
    if (value === undefined || (before !== undefined && equalBytes(before, value))) return;
    const lines =
      before === undefined
        ? treeOf(kubernetesObject(value, showSecrets)?.lines ?? [])
        : differenceOf({ present: before, value }, { showSecrets, linesMax: differenceLinesMax });
    for (const line of lines) await printPaced(`    ${escaped(line)}`);
  }

  #json(version: KeyVersion): string {
    const json = keyVersionJson(version);
    if (this.#showSecrets || !holdsSecret(version.value)) return json;
    return JSON.stringify({ ...JSON.parse(json), value: undefined, hidden: true });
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
