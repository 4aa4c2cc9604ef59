import { type DescField, type DescMessage, ScalarType } from '@bufbuild/protobuf';
import { BinaryReader } from '@bufbuild/protobuf/wire';
import { assert } from '../../../base/assert.js';
import { toBase64 } from '../../../base/bytes.js';

/*
 * Writes JSON straight from an encoded response. Decoding it first takes most of the time of a page, and the library's `toJson` builds
 * base64 character by character. etcd's responses have no maps, no lists of numbers, and no fields in which a zero counts.
 */

/** By the numbers of the fields; undefined: the field is not set. The items of a list have commas between them, and no brackets. */
type FieldTexts = (string | undefined)[];

interface Input {
  readonly bytes: Uint8Array;
  readonly reader: BinaryReader;
}

export function fieldTexts(message: DescMessage, bytes: Uint8Array): FieldTexts {
  return textsUpTo(bytes.length, message, { bytes, reader: new BinaryReader(bytes) });
}

export function messageJson(message: DescMessage, bytes: Uint8Array): string {
  return objectOf(message, fieldTexts(message, bytes));
}

const fieldsByNumber = new WeakMap<DescMessage, readonly (DescField | undefined)[]>();

function fieldsOf(message: DescMessage): readonly (DescField | undefined)[] {
  return fieldsByNumber.getOrInsertComputed(message, ({ fields }) => {
    const byNumber: DescField[] = [];
    for (const field of fields) byNumber[field.number] = field;
    return byNumber;
  });
}

function textsUpTo(end: number, message: DescMessage, input: Input): FieldTexts {
  const { bytes, reader } = input;
  const fields = fieldsOf(message);
  const texts: FieldTexts = [];
  while (reader.pos < end) {
    const [number] = reader.tag();
    const field = fields[number];
    assert(field !== undefined, 'a response has only the fields of its message');
    // This byte is the number, or the length.
    const isZero = field.message === undefined && bytes[reader.pos] === 0;
    const [text, before] = [textOf(field, input), texts[number]];
    if (field.fieldKind !== 'list') texts[number] = isZero ? undefined : text;
    else texts[number] = before === undefined ? text : `${before},${text}`;
  }
  return texts;
}

function objectOf(message: DescMessage, texts: FieldTexts): string {
  const fields = fieldsOf(message);
  let json = '';
  for (let number = 1; number < texts.length; number += 1) {
    const [field, text] = [fields[number], texts[number]];
    if (field === undefined || text === undefined) continue;
    json += `${json === '' ? '' : ','}"${field.name}":${field.fieldKind === 'list' ? `[${text}]` : text}`;
  }
  return `{${json}}`;
}

function textOf(field: DescField, input: Input): string {
  const { reader } = input;
  if (field.message !== undefined)
    return objectOf(field.message, textsUpTo(reader.uint32() + reader.pos, field.message, input));
  if (field.enum !== undefined) {
    const number = reader.int32();
    return JSON.stringify(field.enum.value[number]?.name ?? number);
  }
  switch (field.scalar) {
    case ScalarType.BYTES:
      return `"${toBase64(reader.bytes())}"`;
    case ScalarType.STRING:
      return JSON.stringify(reader.string());
    case ScalarType.INT64:
      return `"${reader.int64()}"`;
    case ScalarType.UINT64:
      return `"${reader.uint64()}"`;
    case ScalarType.BOOL:
      return String(reader.bool());
    default:
      assert(field.scalar === ScalarType.UINT32, 'etcd’s responses have no other types');
      return String(reader.uint32());
  }
}
