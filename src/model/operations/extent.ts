import type {
  Compare,
  Keys,
  OperationResult,
  TxnNested,
  TxnOperation,
} from '../../gen/keychaindb/v1/kv.js';
import { contentsOf, valueBytesOf } from './lookup.js';
import type { Asked } from './operation.js';

/* Where a request works, and how large it is: for `keychaindb top` and the log. Gets and puts cause no allocation here. */

/** One key, or a range. */
export type Extent = Uint8Array | Keys;

/** Undefined: the request names no key. A transaction is known by its first step, or else by its first comparison. */
export function extentOf(asked: Asked | undefined): Extent | undefined {
  switch (asked?.$case) {
    case 'get':
    case 'put':
    case 'delete':
    case 'history':
      return asked.value.key;
    case 'range':
      return asked.value;
    case 'txn':
    case 'readTxn':
      return extentOfTxn(asked.value);
    default:
      return undefined;
  }
}

function extentOfTxn({ compare, success, failure }: TxnNested): Extent | undefined {
  return extentOfStep(success[0] ?? failure[0]) ?? extentOfCompare(compare[0]);
}

function extentOfCompare(compare: Compare | undefined): Extent | undefined {
  return compare?.keys ?? compare?.key;
}

function extentOfStep(step: TxnOperation | undefined): Extent | undefined {
  const operation = step?.operation;
  if (operation === undefined) return undefined;
  if (operation.$case === 'txn') return extentOfTxn(operation.value);
  return 'key' in operation.value ? operation.value.key : operation.value.keys;
}

export function firstKeyOf(extent: Extent): Uint8Array {
  if (extent instanceof Uint8Array) return extent;
  return extent.prefix.length > 0 ? extent.prefix : extent.from;
}

/** Bytes of the single keys and the values in a request. */
export function requestBytesOf(asked: Asked | undefined): number {
  if (asked === undefined) return 0;
  if (asked.$case === 'get') return asked.value.key.length;
  if (asked.$case === 'put') return asked.value.key.length + asked.value.value.length;
  let bytes = 0;
  for (const { key, value } of contentsOf(asked)) bytes += key.length + (value?.length ?? 0);
  return bytes;
}

/** Bytes of the values in an answer, and of the keys in a list. */
export function answerBytesOf(result: OperationResult['result']): number {
  if (result?.$case === 'get') return result.value.value.length;
  return result?.$case === 'put' ? 0 : valueBytesOf({ result });
}
