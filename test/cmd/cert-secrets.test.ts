import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import t from 'tap';
import type { Secret, Secrets } from '../../src/cmd/host/kubernetes-secrets.js';
import { ensureCertSecrets } from '../../src/cmd/verbs/cert-secrets.js';

const usual = ['db-tls:server=*.db,2001:db8::7', 'db-app:app'];

function namespace() {
  const stored = new Map<string, Secret>();
  const secrets: Secrets = {
    get: async (name) => stored.get(name),
    set: async (name, secret) => void stored.set(name, secret),
    async annotate(name, added) {
      const { files, annotations } = stored.get(name) ?? assert.fail();
      stored.set(name, { files, annotations: { ...annotations, ...added } });
    },
    async create(name, secret) {
      assert(!stored.has(name), 'conflict');
      stored.set(name, secret);
    },
  };
  /** Resolves with the names of the secrets that have changed. */
  async function ensure({ requests = usual, days = 100, day = 0 } = {}): Promise<string[]> {
    const before = new Map(stored);
    await ensureCertSecrets(
      secrets,
      requests,
      { caSecret: 'db-ca', days },
      Date.now() + day * 86_400_000,
    );
    return [...stored.keys()].filter((name) => stored.get(name) !== before.get(name));
  }
  const certificate = (name: string) =>
    new X509Certificate(stored.get(name)?.files['tls.crt'] ?? '');
  return { stored, ensure, certificate };
}

t.test(
  'certificates are renewed at half their life or for a new request, under one CA',
  async (t) => {
    const { ensure, certificate } = namespace();
    t.same(await ensure(), ['db-ca', 'db-tls', 'db-app']);
    t.same(await ensure({ day: 49 }), []);
    t.same(await ensure({ day: 51 }), ['db-tls', 'db-app']);
    t.same(await ensure({ requests: ['db-tls:server=other', 'db-app:app'] }), ['db-tls']);
    t.same(await ensure({ days: 200 }), ['db-tls', 'db-app']);
    t.ok(certificate('db-tls').checkIP('2001:db8::7'));
    t.equal(certificate('db-app').subject, 'CN=app');
    t.ok(certificate('db-app').verify(certificate('db-ca').publicKey));
  },
);

t.test('an adopted CA is protected from pruning, and keeps its key and options', async (t) => {
  const { stored, ensure } = namespace();
  const key = 'argocd.argoproj.io/sync-options';
  await ensure();
  const { files } = stored.get('db-ca') ?? assert.fail();
  stored.set('db-ca', { files, annotations: { [key]: 'Delete=false' } });
  t.same(await ensure(), ['db-ca']);
  t.has(stored.get('db-ca'), { files, annotations: { [key]: 'Prune=false,Delete=false' } });
});

t.test('of two first runs, only one makes a CA', async (t) => {
  const { ensure, certificate } = namespace();
  const runs = await Promise.allSettled([ensure(), ensure()]);
  t.same(runs.map(({ status }) => status).sort(), ['fulfilled', 'rejected']);
  t.ok(certificate('db-tls').verify(certificate('db-ca').publicKey));
});

t.test('a lost CA and a wrong request change nothing', async (t) => {
  const { stored, ensure } = namespace();
  await ensure();
  stored.delete('db-ca');
  const before = new Map(stored);
  await t.rejects(ensure(), /would lock out.*deleting db-ca, db-tls, db-app/);
  await t.rejects(ensure({ requests: ['app'] }), /is not SECRET:NAME/);
  await t.rejects(ensure({ requests: ['db-ca:app'] }), /is the CA's secret/);
  t.same(stored, before);
});
