import {
  createFileRegistry,
  type DescMessage,
  fromBinary,
  fromJson,
  type JsonValue,
  toBinary,
  toJson,
} from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { status } from '@grpc/grpc-js';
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
  return JSON.stringify(toJson(output, fromBinary(output, bytes), { useProtoFieldName: true }));
}

/** @param path as in gRPC: /PACKAGE.SERVICE/METHOD */
function methodAt(path: string): { readonly input: DescMessage; readonly output: DescMessage } {
  const [, service = '', name] = path.split('/');
  const method = registry.getService(service)?.methods.find((each) => each.name === name);
  if (method === undefined) throw new Error(`${path} is described nowhere`);
  return method;
}
