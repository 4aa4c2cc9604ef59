import { KeychainError } from '../../base/errors.js';
import { readTextFile } from '../../base/text-file.js';
import { parseConfig } from './config-settings.js';
import type { EtcdSetting } from './etcd-flag-rules.js';
import { isBareNumber } from './parsers.js';

/* etcd's configuration file as the flags that its keys stand for. Loaded only if there is such a file. */

/** The flag of each key in a section. */
const sections: Readonly<Record<string, (key: string) => string>> = {
  'client-transport-security': (key) =>
    key.replace(/^(?=allowed-)/, 'client-cert-').replace(/^(?=skip-)/, 'peer-'),
  'peer-transport-security': (key) => `peer-${key.replace(/^(?=allowed-)/, 'cert-')}`,
  'discovery-config': (key) => key,
  'socket-options': (key) => `socket-${key}`,
};

/** Throws BAD_REQUEST. */
export function etcdSettingsIn(file: string): readonly EtcdSetting[] {
  const text = readTextFile(file, `etcd's config file ${file}`);
  try {
    // etcd starts with a file that has only comments.
    if (!/^\s*[^#\s]/m.test(text)) return [];
    // etcd reads YAML whatever the name of the file is, and JSON is YAML.
    return Object.entries(parseConfig(text, '.yaml')).flatMap(([key, value]) => {
      const flagOf = Object.hasOwn(sections, key) ? sections[key] : undefined;
      if (flagOf === undefined) return [settingOf(key, `${key} in ${file}`, value)];
      if (value !== null && (typeof value !== 'object' || Array.isArray(value)))
        throw new Error(`${key}: a section with keys is wanted`);
      return Object.entries(value ?? {}).map(([inner, each]) =>
        settingOf(flagOf(inner), `${key}.${inner} in ${file}`, each),
      );
    });
  } catch (error) {
    const message = `etcd's config file ${file}: ${(error as Error).message}`;
    throw new KeychainError('BAD_REQUEST', message, { field: 'config-file' }, error);
  }
}

function settingOf(key: string, source: string, given: unknown): EtcdSetting {
  const name = key.replace(/^experimental-/, '');
  const isSection = typeof given === 'object' && given !== null && !Array.isArray(given);
  const value = isSection ? JSON.stringify(given) : String(given ?? '');
  // In the file, etcd takes a duration only as nanoseconds.
  const isNanoseconds = name === 'watch-progress-notify-interval' && isBareNumber(value);
  return { name, source, value: isNanoseconds ? `${value}ns` : value };
}
