import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import t, { type Test } from 'tap';
import type { KeychainClient } from '../../src/client/client.js';
import { until } from '../../tools/lab/base/until.js';
import { chromiumPath, startChromium } from '../../tools/lab/browser/chromium.js';
import { succeed } from '../../tools/lab/etcd-api/snapshots.js';
import { Pair, Tool } from '../../tools/lab/move/pair.js';
import type { Lab } from '../../tools/lab/processes/cluster.js';
import { needs, programPath } from '../support/programs.js';

/* Each way to copy keys, on each bad day. */

t.setTimeout(1_200_000);

/** More transactions than any command has in flight, so a fault after the first one meets the others. */
const names = Array.from({ length: 2_500 }, (_, n) => `app/${10_000 + n}`);
const valueFor = (name: string): string => name.repeat(100);
const range = { key: Buffer.from('app/'), range_end: Buffer.from('app0') };

interface Scene {
  readonly pair: Pair;
  readonly client: KeychainClient;
  readonly t: Test;
}

interface Run {
  /** Resolves when the copy has reported its success. */
  finish(): Promise<unknown>;
  interrupt(): Promise<unknown>;
}

interface Way {
  readonly skip?: string | false;
  readonly target: 'ours' | 'etcd';
  /** Fills the source and empties the target. Resolves with the function that starts a copy. */
  prepare(scene: Scene): Promise<(isInterrupted?: boolean) => Promise<Run>>;
}

function runOf(tool: Tool): Run {
  return { finish: () => tool.exitsWith(0), interrupt: () => tool.kill('SIGINT') };
}

function command({ pair }: Scene, ...words: readonly string[]): Tool {
  return new Tool([...words, `--endpoints=${pair.ours.addresses('proxy')}`]);
}

function* inSixteens(): Iterable<readonly string[]> {
  for (let at = 0; at < names.length; at += 16) yield names.slice(at, at + 16);
}

async function fillOurs(client: KeychainClient): Promise<number> {
  const puts = Array.from(inSixteens(), (part) =>
    client.txn(
      { success: part.map((put) => ({ put, value: valueFor(put) })) },
      { timeoutMs: 60_000 },
    ),
  );
  return Math.max(...(await Promise.all(puts)).map(({ revision }) => revision));
}

async function emptyOurs(client: KeychainClient): Promise<void> {
  await client.txn({ success: [{ deleteRange: { prefix: 'app/' } }] }, { timeoutMs: 60_000 });
}

/** A restore that finishes before its page closes would leave nothing for the second one. */
async function holdLastWrite(page: Page): Promise<void> {
  const write = `"put":{"keyBase64":"${btoa(names.at(-1) ?? '')}"`;
  await page.route('**/v1/txn', async (route) => {
    // The page may have closed meanwhile.
    if (!route.request().postData()?.includes(write)) await route.continue().catch(() => undefined);
  });
}

/** In this order: the last one leaves a standby. */
const ways: Readonly<Record<string, Way>> = {
  import: {
    target: 'ours',
    async prepare(scene) {
      const file = join(scene.pair.ours.dir, 'keys.jsonl');
      writeFileSync(
        file,
        names.map((key) => JSON.stringify({ key, value: valueFor(key) })).join('\n'),
      );
      return async () => runOf(command(scene, 'import', file));
    },
  },
  undo: {
    target: 'ours',
    async prepare(scene) {
      const revision = await fillOurs(scene.client);
      await emptyOurs(scene.client);
      const words = ['undo', '--prefix=app/', `--to-revision=${revision}`, '--apply'];
      return async () => runOf(command(scene, ...words));
    },
  },
  "the console's restore": {
    skip:
      chromiumPath() === undefined && 'there is no Chromium: install it, or name it in CHROMIUM',
    target: 'ours',
    async prepare({ pair, client, t }) {
      const revision = await fillOurs(client);
      await emptyOurs(client);
      const browser = await startChromium(chromiumPath() ?? '');
      t.teardown(() => browser.close());
      const tail = pair.ours.named((await client.members()).members.at(-1)?.id ?? '');
      return async (isInterrupted) => {
        const page = await browser.newPage();
        page.setDefaultTimeout(120_000);
        await page.goto(`http://${tail.http}/#/keys?prefix=app/&at=${revision}`);
        if (isInterrupted) await holdLastWrite(page);
        await page.getByRole('button', { name: 'Restore these keys' }).click();
        await page.getByRole('button', { name: /^Restore [\d,]+ keys/ }).click();
        return {
          finish: () => page.getByText(/Restored ([\d,]+) of \1 keys\. /).waitFor(),
          interrupt: () => page.close(),
        };
      };
    },
  },
  'import --from-etcd': {
    target: 'ours',
    async prepare({ pair, client }) {
      await emptyOurs(client);
      const etcd = await pair.client(pair.etcd);
      const putOf = (name: string) => ({
        request_put: { key: Buffer.from(name), value: Buffer.from(valueFor(name)) },
      });
      for (const part of inSixteens()) await succeed(etcd, 'Txn', { success: part.map(putOf) });
      return async () => {
        const tool = pair.import('--overwrite');
        const finish = async (): Promise<void> => {
          await (await tool.says(/level with etcd/)).kill('SIGINT');
          await tool.exitsWith(0);
        };
        return { ...runOf(tool), finish };
      };
    },
  },
  'move switch --copy': {
    target: 'etcd',
    async prepare({ pair }) {
      await succeed(await pair.client(pair.etcd), 'DeleteRange', range);
      await pair.restoreEtcd(programPath('etcdutl'), 2 ** 32);
      return async () => runOf(pair.move('switch', '--to=etcd', '--copy'));
    },
  },
};

interface Day {
  readonly count: number;
  /** Of both stores. */
  readonly flags?: readonly string[];
  /** Happens when the target has its first keys. Resolves with false if the run has ended. */
  meanwhile?(run: Run, pair: Pair, target: Lab): Promise<boolean>;
}

const days: Readonly<Record<string, Day>> = {
  'a low limit on operations': { count: 1, flags: ['--max-txn-ops=20'] },
  'a low limit on bytes': { count: 1, flags: ['--max-request-bytes=32768'] },
  'a failover within a batch': {
    count: 3,
    meanwhile: (_, pair, target) => pair.restartLeader(target).then(() => true),
  },
  'an interrupt': { count: 1, meanwhile: (run) => run.interrupt().then(() => false) },
};

for (const [day, { count, flags = [], meanwhile }] of Object.entries(days)) {
  t.test(day, needs('etcd', 'etcdutl'), async (t) => {
    const pair = await Pair.start({ count, etcdFlags: flags, flags });
    t.teardown(() => pair.stop());
    await pair.ours.launch();
    const client = pair.ours.client();
    for (const [name, way] of Object.entries(ways)) {
      await t.test(name, { skip: way.skip ?? false }, async (t) => {
        const start = await way.prepare({ pair, client, t });
        const target = await pair.client(pair[way.target]);
        const read = (limit: number) =>
          until('the target answers', () => succeed(target, 'Range', { ...range, limit }));
        assert.equal((await read(1))['count'], '0');
        let run = await start(day === 'an interrupt');
        if (meanwhile !== undefined) {
          await until('the first keys', async () => (await read(1))['count'] !== '0', 120_000, 2);
          if (!(await meanwhile(run, pair, pair[way.target]))) run = await start();
        }
        await run.finish();
        const kvs = (await read(0))['kvs'] as readonly { key: Buffer; value: Buffer }[];
        t.same(
          kvs.map(({ key }) => `${key}`),
          names,
        );
        t.ok(kvs.every(({ key, value }) => `${value}` === valueFor(`${key}`)));
      });
    }
  });
}
