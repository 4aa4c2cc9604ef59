import { InvalidArgumentError } from 'commander';
import { fromBase64 } from '../../api/json/json.js';
import { KeychainError } from '../../base/errors.js';
import { etcdPrefixDefault, KeySelection } from '../../model/operations/key-selection.js';
import type { FlagsOf } from './command.js';
import { several } from './flag-input.js';

/* The flags by which `undo`, `export` and the log tools select keys and authors. The values of each flag add up. */

export const texts = several((text) => [text]);

export const selectionFlags = {
  '--prefix <prefix>': {
    help: "Select the keys with this prefix; '' means all keys. You can repeat this flag.",
    parse: texts,
  },
  '--namespace <name>': {
    help: 'Select this namespace of Kubernetes, and its objects. You can repeat this flag.',
    parse: several((text) => [namespaceName(text)]),
    variable: false,
  },
  '--etcd-prefix <prefix>': {
    help: `Look for --namespace below this --etcd-prefix of the API server. The default is ${etcdPrefixDefault}.`,
  },
  '--base64': { help: 'Read keys and prefixes as base64.', default: false },
} as const;

export type SelectionFlags = Partial<FlagsOf<typeof selectionFlags>>;

/** Undefined: nothing is named. Throws BAD_REQUEST. */
export function selectionOf(
  keys: readonly string[],
  { prefix = [], namespace = [], etcdPrefix, base64 = false }: SelectionFlags,
): KeySelection | undefined {
  if (keys.length + prefix.length + namespace.length === 0) return undefined;
  const bytes = (text: string): Uint8Array => keyIn(text, base64);
  return new KeySelection({
    keys: keys.map(bytes),
    prefixes: prefix.map(bytes),
    namespaces: namespace,
    etcdPrefix,
  });
}

/** Keys are bytes; on a command line they are text, or base64 with `--base64`. */
export function keyIn(text: string, isBase64: boolean): Uint8Array {
  const bytes = isBase64 ? fromBase64(text) : Buffer.from(text);
  if (bytes !== undefined) return bytes;
  throw new KeychainError('BAD_REQUEST', `"${text}" is not base64`, { field: '--base64' });
}

function namespaceName(text: string): string {
  if (/^[a-z\d]([a-z\d-]{0,61}[a-z\d])?$/.test(text)) return text;
  throw new InvalidArgumentError(
    'the name of one namespace is wanted: up to 63 lower-case letters, digits and dashes.',
  );
}
