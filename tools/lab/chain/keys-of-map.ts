import {
  ChangedState,
  type KeyState,
  type StoredKeys,
} from '../../../src/model/operations/key-state.js';
import type { KeyValue } from '../../../src/model/operations/key-value.js';

const noKeys: KeyState = {
  find: () => undefined,
  valueBytes: () => 0,
  count: () => 0,
  entries: () => [],
};

/** The objects of a map, as a decision reads them. */
export function keysOfMap(objects: ReadonlyMap<string, KeyValue> = new Map()): StoredKeys {
  return Object.assign(new ChangedState(noKeys, objects, []), { lacksValues: false });
}
