import { KeySelection } from '../../src/model/operations/key-selection.js';

export function onlyKeys(...keys: readonly string[]): KeySelection {
  return new KeySelection({ keys: keys.map((key) => Buffer.from(key)) });
}

export function withPrefix(prefix: string): KeySelection {
  return new KeySelection({ prefixes: [Buffer.from(prefix)] });
}
