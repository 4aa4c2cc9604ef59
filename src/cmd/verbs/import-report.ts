import type { KeychainError } from '../../base/errors.js';
import { Progress as ProgressBar } from '../../base/progress.js';
import { say } from '../../base/terminal-text.js';
import type { CopiedAccounts } from '../../import/accounts.js';
import type { Progress, Report } from '../../import/import.js';

/** Keys that are named; the others are only counted. */
const namedMax = 20;

/** Tells the operator how far an import has come. */
export class ImportReport implements Report {
  readonly #shown: (key: Uint8Array) => string;
  /** Undefined: the copy has not begun. */
  #keys: ProgressBar | undefined;
  readonly #revisions = new ProgressBar({ unit: 'revisions of etcd followed' });
  #copied = 0;
  #warnings: readonly string[] = [];
  #named = 0;
  #isLevel = false;
  #last: Progress | undefined;

  constructor(shown: (key: Uint8Array) => string) {
    this.#shown = shown;
  }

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
    say(`left out, because a client has written this key to KeychainDB: ${this.#shown(key)}`);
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
