import {
  createFileRegistry,
  type DescField,
  type DescMessage,
  type DescMethod,
  fromBinary,
  ScalarType,
} from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import type { JsonSchema } from '../../../src/base/json-input.js';
import { MessageWriter } from '../../../src/base/message-writer.js';
import { descriptors as ofEtcd } from '../../../src/gen/etcdserverpb/descriptors.js';
import { descriptors as ours } from '../../../src/gen/keychaindb/v1/descriptors.js';
import type { Values } from './values.js';

/* Random messages from the descriptors of the .proto files and from the schemas of the routes. */

/** The methods of both gRPC APIs, by their paths. */
export const grpcMethods: ReadonlyMap<string, DescMethod> = new Map(
  [ours, ofEtcd]
    .flatMap((text) => [
      ...createFileRegistry(fromBinary(FileDescriptorSetSchema, Buffer.from(text, 'base64'))),
    ])
    .flatMap((type) => (type.kind === 'service' ? type.methods : []))
    .map((method) => [`/${method.parent.typeName}/${method.name}`, method]),
);

/** A password costs a server a tenth of a second, so few messages have one. */
export function isCostly(name: string): boolean {
  return /addUser|user\/?Add|password|changepw|login|authenticate/i.test(name);
}

function chosenOf<Item>(
  values: Values,
  items: readonly Item[],
  nameOf: (item: Item) => string,
): Item[] {
  const { random } = values;
  const offered = random.chance(0.03) ? items : items.filter((item) => !isCostly(nameOf(item)));
  return Array.from({ length: values.isWild(0.2) ? random.int(3) : 1 }, () => random.pick(offered));
}

function fieldsOf(values: Values, { members }: DescMessage): readonly DescField[] {
  return members.flatMap((member) => {
    if (member.kind === 'oneof')
      return chosenOf(values, member.fields, ({ localName }) => localName);
    return member.fieldKind !== 'map' && values.has(member.localName) ? [member] : [];
  });
}

function scalarOf(values: Values, field: DescField): bigint | boolean | string | Buffer {
  const { random } = values;
  if (field.enum !== undefined && !values.isWild())
    return BigInt(random.pick(field.enum.values).number);
  if (field.scalar === ScalarType.STRING) return values.text(field.localName);
  if (field.scalar === ScalarType.BYTES) return values.bytes(field.localName);
  return field.scalar === ScalarType.BOOL ? random.chance(0.7) : values.integer(field.localName);
}

/** Writes the wire format directly: an encoder would refuse numbers beyond their type, and fields of another type. */
export function protobufOf(values: Values, message: DescMessage, depth = 0): Uint8Array {
  const writer = new MessageWriter();
  for (const field of fieldsOf(values, message)) {
    const item = (): bigint | boolean | string | Uint8Array => {
      if (values.isMistyped(field.localName)) return values.random.pick([1n, '', 'x']);
      return field.message ? protobufOf(values, field.message, depth + 1) : scalarOf(values, field);
    };
    for (const value of field.fieldKind === 'list' ? values.list(depth, item) : [item()]) {
      if (typeof value === 'string' || value instanceof Uint8Array)
        writer.bytes(field.number * 8 + 2, Buffer.from(value));
      else writer.uint64(field.number * 8, `${BigInt.asUintN(64, BigInt(value))}`);
    }
  }
  return writer.finish();
}

/** As etcd's gateway takes it. */
export function protoJsonOf(values: Values, message: DescMessage, depth = 0): object {
  const entries = fieldsOf(values, message).map((field) => {
    const item = (): unknown => {
      if (values.isMistyped(field.localName)) return values.anything();
      if (field.message) return protoJsonOf(values, field.message, depth + 1);
      const value = scalarOf(values, field);
      if (typeof value === 'bigint')
        return field.enum || values.random.chance(0.3) ? Number(value) : `${value}`;
      return value instanceof Buffer ? value.toString('base64') : value;
    };
    return [field.name, field.fieldKind === 'list' ? values.list(depth, item) : item()];
  });
  return Object.fromEntries(entries);
}

/** @param root the schema that a reference means */
export function jsonOf(
  values: Values,
  schema: JsonSchema,
  field = '',
  root = schema,
  depth = 0,
): unknown {
  const {
    type,
    anyOf,
    items = {},
    properties = {},
    required = [],
    maxProperties,
    pattern,
    contentEncoding,
  } = schema;
  const inner = (of: JsonSchema, name = field, deeper = 0): unknown =>
    jsonOf(values, of, name, root, depth + deeper);
  if (anyOf !== undefined) return inner(values.random.pick(anyOf));
  if (values.isMistyped(field)) return values.anything();
  if ('$ref' in schema) return inner(root);
  if ('const' in schema) return schema.const;
  if (type === 'array') return values.list(depth, () => inner(items));
  if (type === 'null') return null;
  if (type === 'boolean') return values.random.chance(0.5);
  if (type === 'integer' || type === 'number') return Number(values.integer(field));
  if (pattern !== undefined) return `${values.integer(field)}`;
  if (type !== 'object')
    return contentEncoding ? values.bytes(field).toString('base64') : values.text(field);
  const all = Object.keys(properties);
  const names =
    maxProperties === 1
      ? chosenOf(values, all, String)
      : all.filter((name) => (required.includes(name) ? !values.isWild(0.2) : values.has(name)));
  return Object.fromEntries(names.map((name) => [name, inner(properties[name] ?? {}, name, 1)]));
}
