import type { NameRange } from '../../../src/model/operations/key-range.js';
import {
  ChangedState,
  type KeyState,
  type Size,
  type StoredKeys,
} from '../../../src/model/operations/key-state.js';
import type { KeyValue } from '../../../src/model/operations/key-value.js';
import { recordBytesOf } from '../../../src/model/operations/record-bytes.js';

const noKeys: KeyState = {
  find: () => undefined,
  valueBytes: () => 0,
  count: () => 0,
  entries: () => [],
};

/** The objects of a map, as a decision reads them. */
export function keysOfMap(objects: ReadonlyMap<string, KeyValue> = new Map()): StoredKeys {
  const keys = new ChangedState(noKeys, objects, []);
  const recordBytes = (name: string): number | undefined => {
    const object = objects.get(name);
    return object && recordBytesOf(name.length, object);
  };
  const measure = (range: NameRange): Size => {
    const sizes = keys.writtenIn(range).map((name) => recordBytes(name) ?? 0);
    return { keys: sizes.length, bytes: sizes.reduce((sum, bytes) => sum + bytes, 0) };
  };
  return Object.assign(keys, { lacksValues: false, recordBytes, measure });
}
