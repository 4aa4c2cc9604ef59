import {
  type Document,
  isAlias,
  isMap,
  isNode,
  isScalar,
  isSeq,
  parse,
  parseAllDocuments,
} from 'yaml';
import { KeychainError } from '../../base/errors.js';
import { readTextFile } from '../../base/text-file.js';
import { notYaml } from './config-settings.js';
import type { EtcdSetting } from './etcd-flag-rules.js';
import { isBareNumber } from './parsers.js';

/*
 * etcd's configuration file as the flags that its keys stand for. Loaded only if there is such a file.
 *
 * etcd reads the first document as YAML 1.1, whatever the name of the file is, and ignores the case of keys. Of a repeated key the last
 * value counts, also if a merge key brings it. A scalar stays text unless its setting is a number, so the name `e1` is no float.
 */

/** The flag of each key in a section. */
const sections: Readonly<Record<string, (key: string) => string>> = {
  'client-transport-security': (key) =>
    key
      .replace(/^(?=allowed-)/, 'client-cert-')
      .replace(/^(?=skip-)/, 'peer-')
      .replace(/^(?=crl-)/, 'client-'),
  'peer-transport-security': (key) => `peer-${key.replace(/^(?=allowed-)/, 'cert-')}`,
  'discovery-config': (key) => key,
  'socket-options': (key) => `socket-${key}`,
};

/** The settings that are numbers, and that are not ignored. */
const numeric =
  /^(quota-backend-bytes|max-request-bytes|max-txn-ops|auth-token-ttl|watch-progress-notify-interval)$/;

/** Throws BAD_REQUEST. */
export function etcdSettingsIn(file: string): readonly EtcdSetting[] {
  const text = readTextFile(file, `etcd's config file ${file}`);
  try {
    // etcd takes a file that a failed write has emptied, and serves a new store from `default.etcd`.
    if (text.trim() === '') throw new Error('it is empty: restore it, or name no file');
    const [document] = parseAllDocuments(text, {
      schema: 'failsafe',
      customTags: ['null', 'binary'],
      uniqueKeys: false,
      strict: false,
    });
    if (document === undefined) return [];
    if (document.errors[0] !== undefined) throw notYaml(document.errors[0]);
    return settingsIn(document, file);
  } catch (error) {
    const message = `etcd's config file ${file}: ${(error as Error).message}`;
    throw new KeychainError('BAD_REQUEST', message, { field: 'config-file' }, error);
  }
}

function settingsIn(document: Document, file: string): readonly EtcdSetting[] {
  // The library refuses aliases without an anchor, and those that multiply the text.
  document.toJS({ mapAsMap: true });
  return fieldsOf(document, document.contents, 'the file').flatMap(([key, node]) => {
    const flagOf = Object.hasOwn(sections, key) ? sections[key] : undefined;
    if (flagOf === undefined) return [settingOf(key, `${key} in ${file}`, plain(document, node))];
    return fieldsOf(document, node, key).map(([inner, each]) =>
      settingOf(flagOf(inner), `${key}.${inner} in ${file}`, plain(document, each)),
    );
  });
}

function plain(document: Document, node: unknown): unknown {
  return isNode(node) ? node.toJS(document) : node;
}

type Pairs = readonly (readonly [key: string, node: unknown])[];

/** Each key once, in lower case. etcd sorts the keys first, so `name` wins over `Name`. */
function fieldsOf(document: Document, map: unknown, name: string): Pairs {
  const sorted = [...new Map(pairsOf(document, map, name))].sort(([a], [b]) => (a < b ? -1 : 1));
  return [...new Map(sorted.map(([key, node]) => [key.toLowerCase(), node]))];
}

/** The keys of a map with their nodes, and merged maps in their places. The library's own merge would let an earlier key win. */
function pairsOf(
  document: Document,
  given: unknown,
  name: string,
  outer: readonly unknown[] = [],
): Pairs {
  const node = isAlias(given) ? given.resolve(document) : given;
  if (!isMap(node)) {
    if (plain(document, node) === null) return [];
    throw new Error(`${name} must have keys with values, as in "name: value"`);
  }
  if (outer.includes(node)) throw new Error('a map merges itself');
  return node.items.flatMap(({ key, value }) => {
    const isMerge = isScalar(key) && key.type === 'PLAIN' && key.value === '<<';
    if (!isMerge) return [[String(plain(document, key)), value] as const];
    // In a list of maps, the first one wins.
    const merged = isSeq(value) ? value.items.toReversed() : [value];
    return merged.flatMap((each) => pairsOf(document, each, 'the value of <<', [...outer, node]));
  });
}

function settingOf(key: string, source: string, given: unknown): EtcdSetting {
  const name = key.replace(/^experimental-/, '');
  const isSection = given?.constructor === Object;
  const text = isSection ? '{…}' : String(given ?? '');
  const value = numeric.test(name) ? decimalOf(text) : text;
  // In the file, etcd takes a duration only as nanoseconds.
  const isNanoseconds = name === 'watch-progress-notify-interval' && isBareNumber(value);
  return { name, source, value: isNanoseconds ? `${value}ns` : value };
}

/** Reads 8_589_934_592, 5e+09, 0x10 and the octal 010. Any other text is left to the parser of its flag. */
function decimalOf(text: string): string {
  if (!/^[-+]?\d[\w.+-]*$/.test(text)) return text;
  return String(parse(text, { version: '1.1', intAsBigInt: true }));
}
