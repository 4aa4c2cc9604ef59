import {
  create,
  createFileRegistry,
  type DescField,
  type DescMessage,
  fromBinary,
  ScalarType,
  toBinary,
  toJson,
} from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import t from 'tap';
import { messageJson } from '../../../src/api/etcd/http/wire-json.js';
import { descriptors } from '../../../src/gen/etcdserverpb/descriptors.js';

const registry = createFileRegistry(
  fromBinary(FileDescriptorSetSchema, Buffer.from(descriptors, 'base64')),
);
const responses = [...registry].flatMap((each) =>
  each.kind === 'service' ? each.methods.map(({ output }) => output) : [],
);

const samples: Record<number, readonly unknown[]> = {
  [ScalarType.BYTES]: [Buffer.of(), Buffer.of(0), Buffer.alloc(300, 255)],
  [ScalarType.STRING]: ['', '0', 'é"\n'],
  [ScalarType.INT64]: [0n, 128n, -(2n ** 63n)],
  [ScalarType.UINT64]: [0n, 1n, 2n ** 64n - 1n],
  [ScalarType.UINT32]: [0, 1, 2 ** 32 - 1],
  [ScalarType.BOOL]: [false, true, true],
};

/** A message with the sample of this number in every field. */
function filled(message: DescMessage, sample: number, depth = 0): Record<string, unknown> {
  const itemOf = (field: DescField): unknown => {
    if (field.message) return depth < 4 ? filled(field.message, sample, depth + 1) : {};
    return field.enum ? sample : samples[field.scalar ?? 0]?.[sample];
  };
  const entries = message.fields.map((field) => {
    const value = field.fieldKind === 'list' ? [itemOf(field), itemOf(field)] : itemOf(field);
    const { oneof, localName } = field;
    return oneof ? [oneof.localName, { case: localName, value }] : [localName, value];
  });
  return Object.fromEntries(entries);
}

t.test('every response of etcd gives the JSON that the library gives', async (t) => {
  t.ok(responses.length > 40);
  for (const schema of responses) {
    for (const sample of [0, 1, 2]) {
      const message = create(schema, filled(schema, sample));
      const wanted = JSON.stringify(toJson(schema, message, { useProtoFieldName: true }));
      t.equal(messageJson(schema, toBinary(schema, message)), wanted, schema.name);
    }
  }
});

t.test('fields may come in any order, and with a zero', async (t) => {
  const schema = registry.getMessage('etcdserverpb.RangeResponse') as DescMessage;
  const [count, notMore, kv] = [
    [32, 2],
    [24, 0],
    [18, 4, 10, 0, 48, 0],
  ];
  t.equal(
    messageJson(schema, Buffer.of(...kv, ...count, ...notMore, ...kv)),
    '{"kvs":[{},{}],"count":"2"}',
  );
});
