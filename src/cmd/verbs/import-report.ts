import type { Clock } from '../../base/clock.js';
import type { KeychainError } from '../../base/errors.js';
import type { CopiedAccounts } from '../../import/accounts.js';
import type { Progress, Report } from '../../import/import.js';

/** Milliseconds between two lines about the progress. */
const everyMs = 5_000;
/** Keys that are named; the others are only counted. */
const namedMax = 20;

/** Tells the operator how far an import has come. */
export class ImportReport implements Report {
  readonly #clock: Pick<Clock, 'monotonic'>;
  readonly #say: (text: string) => void;
  readonly #shown: (key: Uint8Array) => string;
  /** In etcd; undefined: the copy has not begun. */
  #keys: number | undefined;
  #warnings: readonly string[] = [];
  #named = 0;
  #saidAt = Number.NEGATIVE_INFINITY;
  #said = '';
  #isLevel = false;
  #last: Progress | undefined;

  constructor(
    clock: Pick<Clock, 'monotonic'>,
    say: (text: string) => void,
    shown: (key: Uint8Array) => string,
  ) {
    this.#clock = clock;
    this.#say = say;
    this.#shown = shown;
  }

  accounts({ users, roles, warnings }: CopiedAccounts): void {
    if (users + roles > 0) {
      this.#say(`copied ${users} users and ${roles} roles; later changes of them are not copied`);
    }
    this.#warnings = warnings;
    this.warn();
  }

  /** Said at the start, and again where the operator decides: before the clients move, and at the end. */
  warn(): readonly string[] {
    for (const warning of this.#warnings) this.#say(`WARNING: ${warning}`);
    return this.#warnings;
  }

  copying(keys: number): void {
    this.#keys = keys;
    this.#isLevel = false;
    this.#say(`copying ${keys} keys of etcd`);
  }

  again(reason: string): void {
    this.#say(`${reason}: copying again; only keys that differ are written`);
  }

  kept(key: Uint8Array): void {
    this.#named += 1;
    if (this.#named > namedMax) return;
    this.#say(`left out, because a client has written this key to KeychainDB: ${this.#shown(key)}`);
  }

  waiting(error: KeychainError): void {
    this.#say(`${error.message}: trying again`);
  }

  progress(progress: Progress): void {
    this.#last = progress;
    if (this.#keys === undefined) return;
    const { revision, behind, read, written, leases } = progress;
    const isLevel = revision > 0 && behind === 0;
    if (isLevel && !this.#isLevel) {
      this.#isLevel = true;
      this.#say(`level with etcd at its revision ${revision}: ${written} writes, ${leases} leases`);
      this.warn();
      this.#say('changes go on being copied: move the clients now, then end this with Ctrl+C');
      return;
    }
    const text =
      revision === 0
        ? `${read} of ${this.#keys} keys read, ${written} written`
        : `${written} writes, ${behind} revisions behind`;
    const now = this.#clock.monotonic();
    if (text === this.#said || now - this.#saidAt < everyMs) return;
    [this.#said, this.#saidAt] = [text, now];
    this.#say(text);
  }

  /** The text for an import that failed: it says how much was copied, and what to do. */
  atFailure(): string {
    const { written = 0, revision = 0 } = this.#last ?? {};
    if (written === 0) return 'nothing was copied';
    const through = revision === 0 ? 'the copy is not complete' : `through revision ${revision}`;
    return `${written} keys were written, ${through}: start the import again, with --overwrite`;
  }
}
