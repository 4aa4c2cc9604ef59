import {
  createFileRegistry,
  type DescField,
  type DescMessage,
  fromBinary,
  fromJson,
  type JsonValue,
  toBinary,
} from '@bufbuild/protobuf';
import { isReflectList, isReflectMessage, reflect } from '@bufbuild/protobuf/reflect';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { status } from '@grpc/grpc-js';
import { toBase64 } from '../../base/bytes.js';
import { parseJson } from '../../base/json-input.js';
import { descriptors } from '../../gen/etcdserverpb/descriptors.js';
import { EtcdError } from '../errors.js';

/*
 * Messages as etcd's gateway writes them: bytes in base64, numbers of 64 bits as text, empty fields left out, and names as in the
 * .proto files. The library needs a while to load, so this file is loaded with the first request.
 */

const registry = createFileRegistry(
  fromBinary(FileDescriptorSetSchema, Buffer.from(descriptors, 'base64')),
);

/** JSON with numbers that JavaScript would round: they are read as text. Escapes and quotes are matched to skip strings. */
const tokens = /\\.|"|(?<=[:[,\s])-?\d{16,}(?=[\s,}\]])/g;

function withLongNumbersQuoted(json: string): string {
  let isInString = false;
  return json.replace(tokens, (token) => {
    if (token === '"') isInString = !isInString;
    return isInString || !/^-?\d/.test(token) ? token : `"${token}"`;
  });
}

/** The request of a method, encoded. Fields that no message has are ignored. */
export function encodeRequest(path: string, json: string): Uint8Array {
  const { input } = methodAt(path);
  try {
    // Errors name their place in the text as it was sent.
    const parsed = parseJson(json || '{}');
    const quoted = withLongNumbersQuoted(json);
    const value = (quoted === json ? parsed : JSON.parse(quoted)) as JsonValue;
    return toBinary(input, fromJson(input, value, { ignoreUnknownFields: true }));
  } catch (thrown) {
    const reason = thrown instanceof Error ? thrown.message : String(thrown);
    throw new EtcdError(status.INVALID_ARGUMENT, reason);
  }
}

/** The response of a method as JSON. */
export function decodeResponse(path: string, bytes: Uint8Array): string {
  const { output } = methodAt(path);
  return JSON.stringify(jsonOf(reflect(output, fromBinary(output, bytes))));
}

/**
 * A response as JSON after its opening brace, part by part.
 * @param parts the first one has all fields but the list, and each other one has items of the list
 */
export async function* listResponse(
  path: string,
  list: string,
  parts: AsyncIterable<Uint8Array>,
): AsyncIterable<string> {
  const opening = `{"${list}":[`;
  let before: string | undefined;
  for await (const part of parts) {
    const json = decodeResponse(path, part);
    if (before === undefined) yield `${json.slice(1, -1)},${opening.slice(1)}`;
    else yield before + json.slice(opening.length, -2);
    before = before === undefined ? '' : ',';
  }
  yield ']}';
}

/** The library's `toJson` builds base64 character by character, in 40 times the memory of a value. etcd's messages have no maps. */
function jsonOf(value: unknown, field?: DescField): unknown {
  if (isReflectMessage(value)) {
    const set = value.sortedFields.filter((each) => value.isSet(each));
    return Object.fromEntries(set.map((each) => [each.name, jsonOf(value.get(each), each)]));
  }
  if (isReflectList(value)) return Array.from(value, (item) => jsonOf(item, field));
  if (value instanceof Uint8Array) return toBase64(value);
  if (typeof value === 'bigint') return String(value);
  return (typeof value === 'number' ? field?.enum?.value[value]?.name : undefined) ?? value;
}

/** @param path as in gRPC: /PACKAGE.SERVICE/METHOD */
function methodAt(path: string): { readonly input: DescMessage; readonly output: DescMessage } {
  const [, service = '', name] = path.split('/');
  const method = registry.getService(service)?.methods.find((each) => each.name === name);
  if (method === undefined) throw new Error(`${path} is described nowhere`);
  return method;
}
