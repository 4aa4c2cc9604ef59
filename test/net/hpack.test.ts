import t from 'tap';
import { HeaderDecoder } from '../../src/net/hpack/header-decoder.js';
import { encodedHeaders, type Header } from '../../src/net/hpack/header-encoder.js';

const limits = { bytesMax: 64 << 10, countMax: 128 };

/** Decodes hex; `bytes - begin` bytes before it must not matter. */
function decoded(decoder: HeaderDecoder, hex: string): readonly Header[] | undefined {
  const block = Buffer.from(`ffff${hex.replaceAll(' ', '')}`, 'hex');
  return decoder
    .decode(block, 2, block.byteLength)
    ?.map(({ name, value }) => [name, value] as const);
}

t.test('the requests of RFC 7541, appendix C.4, share a table', async (t) => {
  const decoder = new HeaderDecoder(limits);
  const authority = [':authority', 'www.example.com'];
  t.same(decoded(decoder, '8286 8441 8cf1 e3c2 e5f2 3a6b a0ab 90f4 ff'), [
    [':method', 'GET'],
    [':scheme', 'http'],
    [':path', '/'],
    authority,
  ]);
  t.same(decoded(decoder, '8286 84be 5886 a8eb 1064 9cbf'), [
    [':method', 'GET'],
    [':scheme', 'http'],
    [':path', '/'],
    authority,
    ['cache-control', 'no-cache'],
  ]);
  t.same(decoded(decoder, '8287 85bf 4088 25a8 49e9 5ba9 7d7f 8925 a849 e95b b8e8 b4bf'), [
    [':method', 'GET'],
    [':scheme', 'https'],
    [':path', '/index.html'],
    authority,
    ['custom-key', 'custom-value'],
  ]);
});

t.test('the answers of appendix C.6 leave a table of 256 bytes again', async (t) => {
  const decoder = new HeaderDecoder(limits);
  t.same(decoded(decoder, '3fe101'), [], 'a new size of the table');
  const privately = ['cache-control', 'private'];
  const location = ['location', 'https://www.example.com'];
  const date = ['date', 'Mon, 21 Oct 2013 20:13:21 GMT'];
  t.same(
    decoded(
      decoder,
      '4882 6402 5885 aec3 771a 4b61 96d0 7abe 9410 54d4 44a8 2005 9504 0b81 66e0 82a6 2d1b ff6e 919d 29ad 1718 63c7 8f0b 97c8 e9ae 82ae 43d3',
    ),
    [[':status', '302'], privately, date, location],
  );
  t.same(decoded(decoder, '4883 640e ffc1 c0bf'), [[':status', '307'], privately, date, location]);
  t.same(
    decoded(
      decoder,
      '88c1 6196 d07a be94 1054 d444 a820 0595 040b 8166 e084 a62d 1bff c05a 839b d9ab 77ad 94e7 821d d7f2 e6c7 b335 dfdf cd5b 3960 d5af 2708 7f36 72c1 ab27 0fb5 291f 9587 3160 65c0 03ed 4ee5 b106 3d50 07',
    ),
    [
      [':status', '200'],
      privately,
      ['date', 'Mon, 21 Oct 2013 20:13:22 GMT'],
      location,
      ['content-encoding', 'gzip'],
      ['set-cookie', 'foo=ASDJKHQKBZXOQWEOPIUAXQWEOIU; max-age=3600; version=1'],
    ],
  );
  t.throws(
    () => decoded(decoder, 'c1'),
    { message: 'there is no header number 65' },
    'the first answer has left the table',
  );
});

t.test('encoded headers are decoded to the same', async (t) => {
  const headers: readonly Header[] = [
    [':status', '200'],
    [':status', '418'],
    ['content-type', 'application/grpc+proto'],
    ['grpc-status', '0'],
    ['grpc-message', ''],
    ['x-long', 'v'.repeat(40_000)],
    ['x-bytes', '\x7f\x80\xff'],
  ];
  t.same(decoded(new HeaderDecoder(limits), encodedHeaders(headers).toString('hex')), headers);
});

t.test('broken headers end the connection', async (t) => {
  const incomplete = /^a (header|number) is incomplete/;
  const code = /an invalid code/;
  const broken = {
    'an absent number': ['be', /no header number 62/],
    'number 0': ['80', /no header number 0/],
    'a number that never ends': ['ffffffffffffffff01', incomplete],
    'half a number': ['ff80', incomplete],
    'half a text': ['4005616263', incomplete],
    'no value': ['400161', incomplete],
    'a padding of zeros': ['0f0181 18', code],
    'a padding of a whole byte': ['0f0182 1fff', code],
    'the end of a text within it': ['0f0184 ffffffff', code],
    'a table that is too large': ['3fe2 1f', /the limit is 4096/],
    'a new size after a header': ['82 20', /between two headers/],
  } as const;
  for (const [name, [hex, message]] of Object.entries(broken)) {
    t.throws(() => decoded(new HeaderDecoder(limits), hex), { message }, name);
  }
  t.same(decoded(new HeaderDecoder(limits), '0f0181 1f'), [['accept-encoding', 'a']]);
});

t.test(
  'a few bytes that stand for many headers are refused, and the table stays right',
  async (t) => {
    const decoder = new HeaderDecoder({ bytesMax: 10_000, countMax: 20 });
    const long = encodedHeaders([['x-long', 'v'.repeat(3_000)]]);
    long[0] = 0x40;
    t.equal(decoded(decoder, long.toString('hex'))?.length, 1);
    t.equal(decoded(decoder, 'be'.repeat(3))?.length, 3);
    t.equal(decoded(decoder, 'be'.repeat(4)), undefined, 'too many bytes');
    t.equal(decoded(decoder, `${'82'.repeat(20)}4001610162`), undefined, 'too many headers');
    t.same(decoded(decoder, 'be'), [['a', 'b']]);
  },
);
