import { execFileSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { makeCerts, revokeCerts } from '../../src/cmd/verbs/certs.js';
import { revocationListIn } from '../../src/net/tls/revocation-list.js';
import { needs, programPath } from '../support/programs.js';

const holders = ['server/s1=db.example.com', 'operator/admin', 'client/app'];

function openssl(dir: string, words: string): string {
  return execFileSync(programPath('openssl'), words.split(' '), {
    cwd: dir,
    encoding: 'utf8',
    stdio: 'pipe',
  });
}

function makeAuthority(dir: string, key: string): void {
  const extensions = '-addext keyUsage=critical,keyCertSign';
  openssl(
    dir,
    `req -x509 -nodes -days 2 -utf8 -subj /C=DE/O=Müller,Söhne/CN=own -keyout ca.key -out ca.crt ${extensions} -newkey ${key}`,
  );
}

async function certifiedStrictly(dir: string): Promise<string> {
  await makeCerts(holders, { dir, days: 1 });
  return openssl(dir, 'verify -x509_strict -CAfile ca.crt s1.crt admin.crt app.crt');
}

const allValid = 's1.crt: OK\nadmin.crt: OK\napp.crt: OK\n';

t.test(
  'a new CA and its certificates pass the strict checks of OpenSSL',
  needs('openssl'),
  async (t) => {
    t.equal(await certifiedStrictly(t.testdir()), allValid);
  },
);

const curve = (name: string): string => `ec -pkeyopt ec_paramgen_curve:${name}`;
for (const key of ['rsa:2048', curve('P-256'), curve('P-384'), curve('P-521'), 'ed25519']) {
  t.test(`a CA of the user signs with ${key}`, needs('openssl'), async (t) => {
    const dir = t.testdir();
    makeAuthority(dir, key);
    t.equal(await certifiedStrictly(dir), allValid);
  });
}

t.test('of several CAs in one file, the owner of the key signs', needs('openssl'), async (t) => {
  const dir = t.testdir();
  await makeCerts([], { dir, days: 1 });
  const former = readFileSync(join(dir, 'ca.crt'), 'utf8');
  makeAuthority(dir, 'ed25519');
  writeFileSync(join(dir, 'ca.crt'), former + readFileSync(join(dir, 'ca.crt'), 'utf8'));
  t.equal(await certifiedStrictly(dir), allValid);
});

t.test('a CA that cannot sign is refused with the reason', needs('openssl'), async (t) => {
  const dir = t.testdir();
  const make = () => makeCerts(holders, { dir, days: 1 });
  await make();
  copyFileSync(join(dir, 'app.key'), join(dir, 'ca.key'));
  await t.rejects(make(), {
    reason: 'BAD_REQUEST',
    message: /ca.key is the key of no certificate in/,
  });
  copyFileSync(join(dir, 'app.crt'), join(dir, 'ca.crt'));
  await t.rejects(make(), { reason: 'BAD_REQUEST', message: /ca.crt is no CA/ });
  makeAuthority(dir, 'ed448');
  await t.rejects(make(), { reason: 'BAD_REQUEST', message: /ed448: use a CA with RSA/ });
});

t.test('a key of a CA is never overwritten', async (t) => {
  const dir = t.testdir({ 'ca.key': 'the only copy' });
  await t.rejects(makeCerts(holders, { dir, days: 1 }), /ca.key is there without .*ca.crt/);
  t.equal(readFileSync(join(dir, 'ca.key'), 'utf8'), 'the only copy');
});

t.test(
  'OpenSSL reads the list, which has each certificate of a name',
  needs('openssl'),
  async (t) => {
    const dir = t.testdir();
    await makeCerts(holders, { dir, days: 1 });
    copyFileSync(join(dir, 'app.crt'), join(dir, 'former.crt'));
    await makeCerts(['client/app'], { dir, days: 1 });
    const verify = (name: string) =>
      openssl(dir, `verify -crl_check -CRLfile ca.crl -CAfile ca.crt ${name}.crt`);
    t.match(verify('app'), 'OK');
    t.match(await revokeCerts(['app'], { dir, days: 1 }), { count: 2 });
    t.match(await revokeCerts(['server/s1', 'app'], { dir, days: 1 }), { count: 3 });
    for (const name of ['app', 'former', 's1']) t.throws(() => verify(name), /certificate revoked/);
    t.match(verify('admin'), 'OK');
    openssl(dir, 'crl -in ca.crl -outform DER -out list.der');
    const list = revocationListIn(readFileSync(join(dir, 'list.der')), 'list.der');
    const isListed = (name: string) =>
      list.has(new X509Certificate(readFileSync(join(dir, `${name}.crt`))));
    t.same(['former', 'admin'].map(isListed), [true, false]);
    const line = (_: unknown, at: number) =>
      `R\t400101000000Z\t250101000000Z\t${1_000 + at}\tunknown\t/CN=${at}\n`;
    writeFileSync(join(dir, 'index'), Array.from({ length: 4_000 }, line).join(''));
    writeFileSync(
      join(dir, 'ca.cnf'),
      '[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=default\n',
    );
    const long = openssl(dir, 'ca -config ca.cnf -gencrl -crldays 1 -cert ca.crt -keyfile ca.key');
    t.doesNotThrow(() => revocationListIn(Buffer.from(long), 'long'), 'a list of 4,000');
    t.throws(() => revocationListIn(Buffer.from(''), 'empty'), /empty holds no revocation list/);
  },
);
