import t from 'tap';
import { KeychainError } from '../../src/base/errors.js';
import { checkMember } from '../../src/coordinator/registry/member-name.js';
import { errorHeaders } from '../../src/net/grpc/errors.js';
import { refusal } from '../support/refusal.js';

t.test('a message that was cut within a character travels all the same', async (t) => {
  const address = `${'a'.repeat(79)}😀`;
  t.throws(() => checkMember('node-9', address), refusal('BAD_REQUEST'));
  try {
    checkMember('node-9', address);
  } catch (error) {
    t.match(
      decodeURI(errorHeaders(KeychainError.from(error))['grpc-message'] ?? ''),
      /a{79}\uFFFD/,
    );
  }
});

t.test('a message that quotes megabytes is cut to what headers carry', async (t) => {
  const error = new KeychainError('MEMBER_NOT_FOUND', `${'x'.repeat(5_000_000)} is no member`);
  t.equal(errorHeaders(error)['grpc-message']?.length, 1_024);
  t.ok(JSON.stringify(errorHeaders(error)).length < 4_096);
});
