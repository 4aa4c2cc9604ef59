/* The recorder of real processes, on a store with one key that misbehaves on demand. */
import { Readable } from 'node:stream';
import t from 'tap';
import { type KeychainClient, KeychainError } from '../../src/client/client.js';
import { type Found, Recorder } from '../../tools/lab/processes/recorder.js';
import type { Rule } from '../../tools/lab/revisions/check.js';

const key = 'recorded/key';

class Scene {
  readonly versions: Found[] = [];
  revision = 1;
  readonly #changes = new Readable({ objectMode: true, read: () => undefined });
  readonly #recorder = new Recorder(
    {
      watch: () => Object.assign(this.#changes, { ready: async () => undefined }),
      put: async (name: string, text: string) => this.apply(text, name),
    } as unknown as KeychainClient,
    'recorded/',
  );

  apply(text: string, name = key): { readonly revision: number } {
    // Another client writes in between.
    this.revision += 2;
    const { revision, versions } = this;
    const value = Buffer.from(text);
    const createRevision = versions[0]?.revision ?? revision;
    versions.push({
      value,
      revision,
      createRevision,
      version: versions.length + 1,
      served: undefined,
    });
    this.#changes.push({ revision, changes: [{ key: Buffer.from(name), value, deleted: false }] });
    return { revision };
  }

  async put(text: string, answer = () => this.apply(text)): Promise<void> {
    await this.#recorder.put('writer', key, text, async () => answer()).catch(() => undefined);
  }

  failedPut(text: string, error: Error, isApplied: boolean): Promise<void> {
    return this.put(text, () => {
      if (isApplied) this.apply(text);
      throw error;
    });
  }

  async read(version: number): Promise<void> {
    await this.#recorder.get('reader', key, async () => this.versions[version - 1]);
  }

  async brokenRules(): Promise<readonly Rule[]> {
    return (await this.#recorder.check()).map(({ rule }) => rule);
  }
}

const refusal = new KeychainError('BAD_REQUEST', 'the write was refused');
const silence = new Error('the connection broke');

t.test('a write with an unknown outcome may be applied or not', async (t) => {
  const scene = new Scene();
  await scene.put('a');
  await scene.failedPut('b', silence, false);
  await scene.failedPut('c', silence, true);
  await scene.failedPut('d', refusal, false);
  await scene.read(2);
  t.same(await scene.brokenRules(), []);
});

t.test('a read must not miss an acknowledged write', async (t) => {
  const scene = new Scene();
  await scene.put('a');
  await scene.put('b');
  await scene.read(1);
  t.same(await scene.brokenRules(), ['freshness']);
});

t.test('a read must not miss an unanswered write that an earlier read has seen', async (t) => {
  const scene = new Scene();
  await scene.put('a');
  await scene.failedPut('b', silence, true);
  await scene.read(2);
  await scene.read(1);
  t.same(await scene.brokenRules(), ['freshness']);
});

t.test('an acknowledged write must be applied', async (t) => {
  const scene = new Scene();
  await scene.put('a', () => ({ revision: ++scene.revision }));
  t.same(await scene.brokenRules(), ['transactions']);
});

t.test('a refused write must not be applied', async (t) => {
  const scene = new Scene();
  await scene.failedPut('a', refusal, true);
  t.same(await scene.brokenRules(), ['exactly once']);
});
