import { BinaryReader } from '@bufbuild/protobuf/wire';
import { noBytes } from './bytes.js';

/* Reads single fields of Protobuf messages that have no generated code. Each function throws if the message is malformed. */

/** The contents of all fields with this number. */
export function fieldsIn(message: Uint8Array, number: number): Uint8Array[] {
  return valuesIn(message, number, (reader) => reader.bytes());
}

export function textIn(message: Uint8Array, number: number): string {
  return Buffer.from(fieldsIn(message, number).at(-1) ?? noBytes).toString();
}

export function numberIn(message: Uint8Array, number: number): number {
  return Number(valuesIn(message, number, (reader) => reader.int64()).at(-1) ?? 0);
}

/** Where gRPC carries a google.rpc.Status. */
export const detailsHeader = 'grpc-status-details-bin';

/** One detail of a google.rpc.Status {3: repeated Any {1: type_url, 2: value}}. Undefined: it has none of this type. */
export function detailIn(status: Uint8Array, typeUrl: string): Uint8Array | undefined {
  const any = fieldsIn(status, 3).findLast((each) => textIn(each, 1) === typeUrl);
  return any && (fieldsIn(any, 2)[0] ?? noBytes);
}

function valuesIn<Value>(
  message: Uint8Array,
  number: number,
  read: (reader: BinaryReader) => Value,
): Value[] {
  const found: Value[] = [];
  for (const reader = new BinaryReader(message); reader.pos < reader.len;) {
    const [field, wireType] = reader.tag();
    if (field === number) found.push(read(reader));
    else reader.skip(wireType);
  }
  return found;
}
