import { authorName, type ShownAuthor } from '../../base/author-text.js';
import { commandLine, option } from '../../base/shell-command.js';
import { keyOf, keyText, textIn, toBase64 } from './key-text.js';

/** The keys of an undo. All are texts as `key-text.ts` writes them. */
export type UndoKeys =
  | { readonly prefix: string }
  /** The keys below the prefix that this revision has changed. */
  | { readonly prefix: string; readonly changedAt: number }
  | { readonly namespace: string; readonly etcdPrefix: string | undefined };

/** Whose changes an undo takes back. `first`: those of the author with whom the changes began, so that later edits of others stay. */
export type AuthorChoice = 'first' | 'all' | readonly string[];

export interface UndoOrder {
  readonly keys: UndoKeys;
  /** The past state; undefined: as for the command line without `--to-revision`. */
  readonly to: number | undefined;
  readonly by: AuthorChoice;
  readonly onlyMissing: boolean;
}

/** The names that `--by` takes, in the order of the authors' first changes. */
export function namesOf(authors: readonly (ShownAuthor | undefined)[]): readonly string[] {
  return [...new Set(authors.flatMap((author) => authorName(author) ?? []))];
}

/** The `--by` for the choice `first`; undefined: there is nobody else whose changes could be spared. */
export function firstAuthor(
  authors: readonly (ShownAuthor | undefined)[],
): readonly string[] | undefined {
  const [first, other] = namesOf(authors);
  const hasOthers = other !== undefined || authors.includes(undefined);
  return first !== undefined && hasOthers ? [first] : undefined;
}

export interface SameUndo {
  readonly endpoint: string;
  readonly keys: UndoKeys;
  /** The keys of `changedAt`. */
  readonly named: readonly Uint8Array[];
  readonly by: readonly string[] | undefined;
  readonly onlyMissing: boolean;
  readonly to: number | undefined;
  readonly asOf: number | undefined;
}

/** The command that previews the same undo. */
export function undoCommand(undo: SameUndo): string {
  const { endpoint, keys, named, by = [], onlyMissing, to, asOf } = undo;
  const prefixes = 'prefix' in keys && !('changedAt' in keys) ? [keyOf(keys.prefix)] : [];
  // A backtick would end the command in a message.
  const isPlain = (key: Uint8Array): boolean => keyText(key) === textIn(key) && !key.includes(0x60);
  const isText = [...prefixes, ...named].every(isPlain);
  const word = isText ? keyText : toBase64;
  const flag = (name: string, value: string | number | undefined): readonly string[] =>
    value === undefined ? [] : option(name, String(value));
  const words = [
    ...flag('--endpoints', endpoint),
    ...(isText ? [] : ['--base64']),
    ...prefixes.flatMap((prefix) => flag('--prefix', word(prefix))),
    ...('namespace' in keys
      ? [...flag('--namespace', keys.namespace), ...flag('--etcd-prefix', keys.etcdPrefix)]
      : []),
    ...by.flatMap((name) => flag('--by', name)),
    ...(onlyMissing ? ['--only-missing'] : []),
    ...flag('--to-revision', to),
    ...flag('--as-of', asOf),
  ];
  return commandLine(['undo', ...words], named.map(word));
}
