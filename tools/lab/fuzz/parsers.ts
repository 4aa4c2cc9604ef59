import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { inspect } from 'node:util';
import { gunzipSync } from 'node:zlib';
import type { DescMessage } from '@bufbuild/protobuf';
import { Txn } from '../../../src/api/json/schemas.js';
import { noBytes } from '../../../src/base/bytes.js';
import { KeychainError } from '../../../src/base/errors.js';
import { checked, type JsonSchema, parseJson } from '../../../src/base/json-input.js';
import {
  kubernetesObject,
  objectLimits,
  pathsOf,
  treeOf,
} from '../../../src/base/kubernetes-object.js';
import { measure } from '../../../src/base/message-check.js';
import { BatchReader } from '../../../src/base/message-reader.js';
import { decodeText } from '../../../src/base/text-file.js';
import type { Archive } from '../../../src/copy/archive/archive.js';
import { parseKeys, sealObject, unsealObject } from '../../../src/copy/archive/object-format.js';
import { readSegment } from '../../../src/copy/archive/segments.js';
import { etcdPartsOf } from '../../../src/copy/backup/etcd-snapshot.js';
import {
  EtcdTrailer,
  type Part,
  PartEncoder,
  partsOf,
} from '../../../src/copy/backup/snapshot-format.js';
import { ArchiveSegment, SnapshotPart } from '../../../src/gen/keychaindb/v1/backup.js';
import { KVService, SessionRequest } from '../../../src/gen/keychaindb/v1/kv.js';
import { Envelope } from '../../../src/gen/keychaindb/v1/log.js';
import { encodeBlock, origin, payloadChecksum } from '../../../src/log/block.js';
import { frameKind, frameReader } from '../../../src/net/frames/connection.js';
import { HeaderDecoder, HpackError } from '../../../src/net/hpack/header-decoder.js';
import { SeededRandom } from '../base/seeded-random.js';
import { callHeaders, uint32 } from '../http2/client-frames.js';
import { RandomClient } from '../http2/random-client.js';
import { grpcMethods, jsonOf, protobufOf } from './messages.js';
import { mutated, Values } from './values.js';

/** Makes one input, parses it, and asserts what must hold of the result. A KeychainError other than INTERNAL is a refusal. */
type Parser = (random: SeededRandom) => unknown;

export const parsers: Readonly<Record<string, Parser>> = {
  'HTTP/2': http2,
  HPACK: hpack,
  frames,
  protobuf,
  JSON: json,
  'backup file': backupFile,
  'etcd snapshot': etcdSnapshot,
  'archive object': archiveObject,
  'archive segment': archiveSegment,
  'Kubernetes object': storedObject,
};

export interface ParserReport {
  readonly accepted: number;
  readonly refused: number;
  readonly fault?: string;
}

export async function fuzzParser(
  name: string,
  firstSeed: number,
  inputs: number,
): Promise<ParserReport> {
  const counts = { accepted: 0, refused: 0 };
  for (let seed = firstSeed; seed < firstSeed + inputs; seed += 1) {
    try {
      await parsers[name]?.(new SeededRandom(seed));
      counts.accepted += 1;
    } catch (thrown) {
      const isRefusal =
        thrown instanceof HpackError || KeychainError.from(thrown).reason !== 'INTERNAL';
      if (!isRefusal) return { ...counts, fault: `--seed ${seed} --inputs 1: ${inspect(thrown)}` };
      counts.refused += 1;
    }
  }
  return counts;
}

/** One input in ten stays whole, which shows that the generator makes valid ones. */
function damaged(random: SeededRandom, bytes: Uint8Array): Buffer {
  return random.chance(0.1) ? Buffer.from(bytes) : mutated(random, bytes);
}

function valuesOf(random: SeededRandom): Values {
  return new Values(random, { nodes: ['n1'], address: '', revision: 5 });
}

async function http2(random: SeededRandom): Promise<void> {
  const answered = await new RandomClient(random).run(20, 0.1);
  if (answered === 0) throw new KeychainError('BAD_REQUEST', 'the connection has answered no call');
}

/** RFC 7541, C.4.1 and C.4.2: Huffman codes, and the dynamic table. */
const indexedHeaders = Buffer.from(
  '828684418cf1e3c2e5f23a6ba0ab90f4ff828684be5886a8eb10649cbf',
  'hex',
);

function hpack(random: SeededRandom): void {
  const block = damaged(random, random.pick([indexedHeaders, callHeaders('/a/b')]));
  const decode = (bytes: Buffer): unknown =>
    new HeaderDecoder({ bytesMax: 1_024, countMax: 12 }).decode(bytes, 0, block.length);
  assert.deepEqual(
    decode(Buffer.concat([block, random.bytes(20)])),
    decode(block),
    'bytes after the end are not read',
  );
}

function frames(random: SeededRandom): void {
  const bodies = Array.from({ length: 4 }, () => random.bytes(random.int(30)));
  const bytes = damaged(
    random,
    Buffer.concat(
      bodies.flatMap((body) => [Buffer.of(frameKind.message), uint32(body.length), body]),
    ),
  );
  const read = (chunkBytes: number): readonly string[] => {
    const reader = frameReader();
    const found: string[] = [];
    for (let at = 0; at < bytes.length; at += chunkBytes) {
      reader.add(bytes.subarray(at, at + chunkBytes));
      while (reader.next()) found.push(reader.payload.toString('hex'));
    }
    return found;
  };
  assert.deepEqual(read(1 + random.int(9)), read(bytes.length), 'the ends of chunks do not matter');
}

/** A proxy decodes, checks and encodes a request, and a node decodes it again. */
function protobuf(random: SeededRandom): void {
  const type = grpcMethods.get(KVService.session.path)?.input as DescMessage;
  const bytes = damaged(random, protobufOf(valuesOf(random), type));
  let request: SessionRequest;
  try {
    request = SessionRequest.decode(new BatchReader(bytes));
  } catch (error) {
    throw error instanceof TypeError ? error : new KeychainError('BAD_REQUEST', `${error}`);
  }
  const size = measure(SessionRequest, request);
  if (typeof size !== 'number') throw size;
  const sent = SessionRequest.encode(request).finish();
  assert.ok(sent.length <= size, 'the measured size is an upper bound');
  assert.deepEqual(SessionRequest.encode(SessionRequest.decode(sent)).finish(), sent);
}

function json(random: SeededRandom): void {
  const text = decodeText(
    damaged(random, Buffer.from(JSON.stringify(jsonOf(valuesOf(random), Txn as JsonSchema)))),
    'file',
  );
  assert.deepEqual(checked(Txn, parseJson(text)), JSON.parse(text));
}

/** An empty part of each kind. */
const emptyParts = Array.from(
  { length: 15 },
  (_, at) => SnapshotPart.decode(Buffer.of((at + 1) * 8 + 2, 0)).part ?? [],
).flat();

async function backupFile(random: SeededRandom): Promise<void> {
  const place = ({ $case }: Part): number => Number($case === 'end') - Number($case === 'begin');
  const parts = emptyParts.toSorted((a, b) => place(a) - place(b));
  const [encoder, trailer] = [new PartEncoder(), new EtcdTrailer()];
  const whole = [encoder.begin(), ...parts.flatMap((part) => trailer.add(encoder.encode(part)))];
  let rest = damaged(
    random,
    Buffer.concat(random.chance(0.2) ? [...whole, trailer.finish()] : whole),
  );
  const read = async (bytes: number): Promise<Uint8Array> => {
    const first = rest.subarray(0, bytes);
    rest = rest.subarray(bytes);
    return first;
  };
  const found: Part[] = [];
  for await (const part of partsOf({
    name: 'file',
    read,
    ...(random.chance(0.5) && { size: rest.length }),
  }))
    found.push(part);
  assert.deepEqual(found, parts, 'a file that is accepted is whole');
}

function archiveObject(random: SeededRandom): void {
  const keys = random.chance(0.5) ? parseKeys('ab'.repeat(32), 'file') : new Map();
  const body = Buffer.from(random.bytes(random.int(60)));
  const bytes = damaged(random, sealObject({ name: 'object', recordLevel: 1, body }, keys, random));
  assert.ok(
    body.equals(unsealObject('object', bytes, keys)),
    'an object that is accepted is whole',
  );
}

/** The damage lies within a valid seal, as a faulty writer would leave it. */
async function archiveSegment(random: SeededRandom): Promise<void> {
  const payload = Buffer.from(random.bytes(20));
  const last = {
    ...Envelope.decode(noBytes),
    generation: 1,
    index: 1,
    payload,
    checksum: payloadChecksum(payload),
  };
  const blocks = [encodeBlock({ chainId: 1, previous: origin, entries: [last] }).bytes];
  const bytes: Uint8Array = damaged(
    random,
    ArchiveSegment.encode({ ...ArchiveSegment.decode(noBytes), blocks }).finish(),
  );
  const archive = { get: async (_name: string) => bytes } as Archive;
  const segment = { name: 'segment', first: 1, last: { index: 1 } } as Parameters<
    typeof readSegment
  >[1];
  assert.equal((await readSegment(archive, segment)).end.index, 1);
}

const etcdFile = gunzipSync(
  readFileSync(new URL('../../../../test/fixtures/etcd/snapshot-3.6.db.gz', import.meta.url)),
);
const etcdPageBytes = 4_096;

/** Without the hash check, as for a file from etcd's data directory. The structure is at the start of each page. */
function etcdSnapshot(random: SeededRandom): void {
  const bytes = Buffer.from(etcdFile);
  for (let left = 1 + random.int(8); left > 0; left -= 1) {
    const at = random.int(bytes.length / etcdPageBytes) * etcdPageBytes;
    mutated(random, bytes.subarray(at, at + random.pick([32, 256, etcdPageBytes]))).copy(bytes, at);
  }
  const read = (at: number, length: number): Buffer => bytes.subarray(at, at + length);
  for (const part of etcdPartsOf({ name: 'file', size: bytes.length, read }, 0, {
    skipHashCheck: true,
  })) {
    // A restore stores each part, and a node reads it again.
    SnapshotPart.decode(SnapshotPart.encode({ part }).finish());
  }
}

const storedObjects = Object.values<readonly string[]>(
  JSON.parse(
    readFileSync(
      new URL('../../../../test/fixtures/etcd/kubernetes-1.34.json', import.meta.url),
      'utf8',
    ),
  ),
).flatMap((versions) => versions.map((value) => Buffer.from(value, 'base64')));

/** The decoder has no errors: it shows what it can read, or leaves the value to the hex dump. */
function storedObject(random: SeededRandom): void {
  const whole = random.pick(storedObjects);
  const bytes = damaged(random, whole);
  const object = kubernetesObject(bytes, random.chance(0.5));
  if (object === undefined) throw new KeychainError('BAD_REQUEST', 'no object of Kubernetes');
  assert.ok(object.lines.length <= objectLimits.lines + 1);
  assert.ok(object.lines.every(({ path }) => path.length > 0 && path.length <= objectLimits.depth));
  for (const line of [object.title, ...treeOf(object.lines), ...pathsOf(object.lines)])
    assert.ok(!line.includes('\n') && !line.includes('\x1b'), 'a field cannot forge a line');
}
