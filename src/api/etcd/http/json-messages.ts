import {
  createFileRegistry,
  type DescField,
  type DescMessage,
  fromBinary,
  fromJson,
  type JsonValue,
  toBinary,
} from '@bufbuild/protobuf';
import { BinaryReader, WireType } from '@bufbuild/protobuf/wire';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { status } from '@grpc/grpc-js';
import { assert } from '../../../base/assert.js';
import { noBytes } from '../../../base/bytes.js';
import { KeychainError } from '../../../base/errors.js';
import { checkItems, parseJson } from '../../../base/json-input.js';
import { objectsIn, parseExactly } from '../../../base/json-text.js';
import { descriptors } from '../../../gen/etcdserverpb/descriptors.js';
import { EtcdError } from '../errors.js';
import { fieldTexts, messageJson } from './wire-json.js';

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
  return checking(json, () => encoded(path, json));
}

/** The requests of a stream that follow each other in a text. */
export function encodeRequests(path: string, json: string): readonly Uint8Array[] {
  return checking(json, () => objectsIn(json).map((each) => encoded(path, each)));
}

/** Every fault of the text is INVALID_ARGUMENT, with our own words for it. */
function checking<Encoded>(json: string, encode: () => Encoded): Encoded {
  try {
    checkItems(json);
    return encode();
  } catch (thrown) {
    throw new EtcdError(status.INVALID_ARGUMENT, KeychainError.from(thrown).message);
  }
}

function encoded(path: string, json: string): Uint8Array {
  const { input } = methodAt(path);
  // Errors name their place in the text as it was sent.
  const parsed = parseJson(json || '{}');
  const quoted = withLongNumbersQuoted(json);
  const value = (quoted === json ? parsed : parseExactly(quoted)) as JsonValue;
  return toBinary(input, fromJson(input, value, { ignoreUnknownFields: true }));
}

/** The response of a method as JSON. */
export function decodeResponse(path: string, bytes: Uint8Array): string {
  return messageJson(methodAt(path).output, bytes);
}

/** By the last piece of their messages. */
const lines = new WeakMap<Uint8Array, { readonly head: string; readonly line: Buffer }>();

/**
 * The line of a stream for a message in pieces (rpc/streams/shared-encoding.ts). Streams with equal messages share it. It is one buffer,
 * because a few clients parse each chunk alone.
 */
export function sharedLine(
  path: string,
  [first = noBytes, ...list]: readonly Uint8Array[],
): Buffer {
  const head = decodeResponse(path, first);
  const last = list.at(-1) ?? first;
  const known = lines.get(last);
  if (known?.head === head) return known.line;
  const items = list.map((piece, at) => {
    // {"events":[…]}
    const text = decodeResponse(path, piece);
    const opening = at === 0 && head === '{}' ? '' : ',';
    return Buffer.from(opening + text.slice(at > 0 ? text.indexOf('[') + 1 : 1, -2));
  });
  const begin = Buffer.from(`{"result":${head.slice(0, -1)}`);
  const line = Buffer.concat([begin, ...items, Buffer.from(']}}\n')]);
  lines.set(last, { head, line });
  return line;
}

/** A response of any size as JSON after its opening brace. @param parts as `Piece`s give them (encoded.ts) */
export async function* responseInParts(
  path: string,
  bytes: number,
  parts: AsyncIterable<Uint8Array>,
): AsyncIterable<string> {
  const input = { parts: parts[Symbol.asyncIterator](), rest: noBytes as Uint8Array };
  try {
    yield* fieldsInParts(methodAt(path).output, bytes, input);
  } finally {
    await input.parts.return?.();
  }
}

interface PartedInput {
  readonly parts: AsyncIterator<Uint8Array>;
  /** What is unread of the present part. */
  rest: Uint8Array;
}

/** The fields of a message with so many bytes, and its closing brace. The items of a list follow each other. */
async function* fieldsInParts(
  message: DescMessage,
  bytes: number,
  input: PartedInput,
): AsyncIterable<string> {
  let last: DescField | undefined;
  const closing = (): string => (last?.fieldKind === 'list' ? ']' : '');
  const opening = (field: DescField): string => {
    const name = `"${field.name}":${field.fieldKind === 'list' ? '[' : ''}`;
    const text = field === last ? ',' : `${closing()}${last === undefined ? '' : ','}${name}`;
    last = field;
    return text;
  };
  for (let left = bytes; left > 0;) {
    while (input.rest.length === 0) {
      const next = await input.parts.next();
      if (next.done === true) throw new Error('a response is shorter than its length');
      input.rest = next.value;
    }
    const { number, end, nestedBytes } = runAt(input.rest.subarray(0, left));
    const field = message.fields.find((each) => each.number === number);
    const run = input.rest.subarray(0, end);
    input.rest = input.rest.subarray(end);
    left -= end + nestedBytes;
    if (nestedBytes > 0) {
      assert(field?.message !== undefined, 'only a message goes on in the next part');
      yield `${opening(field)}{`;
      yield* fieldsInParts(field.message, nestedBytes, input);
    } else if (field !== undefined) {
      const text = fieldTexts(message, run)[number];
      if (text !== undefined) yield opening(field) + text;
    }
  }
  yield `${closing()}}`;
}

/** A run becomes JSON at once, in several times its size. V8 frees short texts much sooner than long ones. */
const runBytesMax = 32 << 10;

/** The whole fields with one number at the start of a part. If the first one is not whole: its head, and the bytes of its content. */
function runAt(part: Uint8Array): { number: number; end: number; nestedBytes: number } {
  const reader = new BinaryReader(part);
  const [number] = new BinaryReader(part).tag();
  let end = 0;
  while (end < Math.min(part.length, runBytesMax)) {
    const [next, wireType] = reader.tag();
    if (next !== number) break;
    if (wireType === WireType.LengthDelimited) {
      const length = reader.uint32();
      if (reader.pos + length > part.length) {
        if (end === 0) return { number, end: reader.pos, nestedBytes: length };
        break;
      }
      reader.pos += length;
    } else reader.skip(wireType);
    end = reader.pos;
  }
  return { number, end, nestedBytes: 0 };
}

/** @param path as in gRPC: /PACKAGE.SERVICE/METHOD */
function methodAt(path: string): { readonly input: DescMessage; readonly output: DescMessage } {
  const [, service = '', name] = path.split('/');
  const method = registry.getService(service)?.methods.find((each) => each.name === name);
  if (method === undefined) throw new Error(`${path} is described nowhere`);
  return method;
}
