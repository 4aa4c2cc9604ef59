import { spawn } from 'node:child_process';
import { setTimeout as pause } from 'node:timers/promises';
import t from 'tap';
import type { Changes, KeychainClient, WatchOptions } from '../../src/client/client.js';
import { until } from '../../tools/lab/base/until.js';
import { main, servingIds } from '../../tools/lab/processes/cluster.js';
import { startLab } from '../support/labs.js';

/*
 * R24: while clients write, the head, a middle node and the tail are killed. Watches at each node and at the proxy must tell exactly
 * what the histories of the keys say.
 */

const lab = await startLab(t, { nodes: 3, coordinators: 1, proxies: 1 });
const client = lab.client({ timeoutMs: 20_000 });
const nodes = lab.of('node');
const keys = Array.from({ length: 10 }, (_, n) => `${n % 2 === 0 ? 'a' : 'b'}/${n}`);
/** The last change of all. */
const end = 'a/end';

interface Told {
  readonly key: string;
  readonly revision: number;
  /** Undefined: the key was deleted. */
  readonly value: string | undefined;
  readonly previous?: string | undefined;
}

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();
/** In the order of revisions; changes of one revision by key. */
const inOrder = (all: readonly Told[]) =>
  [...all].sort((x, y) => x.revision - y.revision || (x.key < y.key ? -1 : 1));

/** Watches until the last change. */
async function watched(of: KeychainClient, options: WatchOptions): Promise<readonly Told[]> {
  const all: Told[] = [];
  let newest = 0;
  for await (const { revision, changes } of of.watch({ revision: 1, ...options })) {
    if (revision <= newest) t.fail(`revision ${revision} came after ${newest}`);
    newest = revision;
    all.push(...toldIn(changes, options.previous === true));
    if (all.some(({ key }) => key === end)) break;
  }
  return inOrder(all);
}

function toldIn(changes: Changes['changes'], withPrevious: boolean): readonly Told[] {
  return changes.map(({ key, revision, deleted, value, previous }) => ({
    ...{ key: text(key), revision, value: deleted ? undefined : text(value) },
    ...(withPrevious && { previous: previous && text(previous.value) }),
  }));
}

/** The same from the histories of the keys. */
async function written(): Promise<readonly Told[]> {
  const all: Told[] = [];
  for (const key of [...keys, end]) {
    const versions: Told[] = [];
    for await (const { revision, deleted, value } of client.versions(key)) {
      versions.unshift({ key, revision, value: deleted ? undefined : text(value) });
    }
    all.push(...versions.map((each, i) => ({ ...each, previous: versions[i - 1]?.value })));
  }
  return inOrder(all);
}

/** Puts, deletions, and transactions that write two keys. */
async function write(isOver: () => boolean): Promise<void> {
  for (let n = 0; !isOver(); n += 1) {
    const [key = '', other = ''] = [keys[n % 10], keys[(n + 3) % 10]];
    if (n % 7 === 0) await client.delete(key);
    else if (n % 5 !== 0) await client.put(key, `${n}`);
    else {
      const success = [key, other].map((put) => ({ put, value: `${n}` }));
      await client.txn({ success });
    }
    // Else the histories are longer than the test needs.
    await pause(2);
  }
}

t.test('watches tell every change once while nodes die', async (t) => {
  const atNodes = nodes.map(({ grpc }) => {
    const others = nodes.map((node) => node.grpc).filter((other) => other !== grpc);
    return watched(lab.client({ endpoints: [grpc, ...others] }), {});
  });
  const whole = watched(client, { previous: true });
  const filtered = watched(client, { prefix: 'a/', deletions: false });
  let isOver = false;
  const writing = write(() => isOver);
  const ids = nodes.map(({ id }) => id);
  for (const place of [0, 1, 2]) {
    const id = servingIds(await lab.serving(ids))[place] ?? '';
    await lab.kill(id);
    await lab.serving(ids.filter((other) => other !== id));
    lab.start(id);
    await lab.serving(ids);
  }
  await until(
    'there are enough changes',
    async () => (await client.range({ limit: 1 })).revision > 101,
  );
  isOver = true;
  await writing;
  await client.put(end, 'end');
  const wanted = await written();
  t.ok(wanted.length > 100, `${wanted.length} changes`);
  t.same(await whole, wanted);
  const withoutPrevious = wanted.map(({ previous: _, ...each }) => each);
  for (const told of await Promise.all(atNodes)) t.same(told, withoutPrevious);
  const puts = withoutPrevious.filter(({ key, value }) => key < 'b' && value !== undefined);
  t.same(await filtered, puts);
});

t.test('a watch over HTTP is one line for each revision', async (t) => {
  const { revision } = await client.put('http', 'first');
  const url = `http://${lab.of('proxy')[0]?.http}/v1/watch?key=http&previous=true&revision=${revision}`;
  await client.put('http', 'second');
  const lines = await firstOf(await fetch(url), '\n', 3);
  t.match(
    lines.map((line) => JSON.parse(line)),
    [
      { revision: `${revision - 1}`, changes: [] },
      { revision: `${revision}`, changes: [{ key: btoa('http'), value: btoa('first') }] },
      { changes: [{ value: btoa('second'), previous: { value: btoa('first') } }] },
    ],
  );
  const headers = { accept: 'text/event-stream', 'last-event-id': `${revision}` };
  const events = await firstOf(await fetch(url, { headers }), '\n\n', 2);
  t.equal(events[0], `id: ${revision}`, 'an event without data');
  t.match(events[1], new RegExp(`^id: ${revision + 1}\ndata: .*${btoa('second')}`));
  await client.compact(revision + 1);
  const refused = await fetch(url);
  t.equal(refused.status, 400);
  t.match(await refused.json(), { details: [{ reason: 'COMPACTED' }] });
});

t.test('the open watches are listed by their keys', async (t) => {
  const api = `http://${lab.of('proxy')[0]?.http}/v1`;
  // The garbage collector cancels an unread response that nothing refers to.
  const open: Response[] = [];
  t.teardown(() => Promise.all(open.map(({ body }) => body?.cancel())));
  for (const query of ['prefix=listed/', 'from=listed/&to=listed0', 'from=listed&to=m']) {
    open.push(await fetch(`${api}/watch?${query}`));
  }
  const { watched } = (await (await fetch(`${api}/watches`)).json()) as {
    watched: { from: string; clients: unknown[] }[];
  };
  t.same(
    watched
      .filter(({ from }) => atob(from).startsWith('listed'))
      .map((each) => ({ ...each, clients: each.clients.length })),
    [
      {
        type: 'prefix',
        from: btoa('listed/'),
        to: '',
        watches: 2,
        paused: 0,
        forDeletions: 0,
        clients: 2,
      },
      {
        type: 'range',
        from: btoa('listed'),
        to: btoa('m'),
        watches: 1,
        paused: 0,
        forDeletions: 0,
        clients: 1,
      },
    ],
  );
});

t.test('the command line prints changes until it is ended', async (t) => {
  const { revision } = await client.put('line', 'first');
  await client.delete('line');
  const endpoints = lab.of('proxy')[0]?.grpc ?? '';
  const flags = ['--revision', `${revision}`, '--previous', '--endpoints', endpoints];
  const verb = spawn(process.execPath, [main, 'watch', 'line', ...flags]);
  const ended = new Promise((resolve) => verb.once('exit', resolve));
  let output = '';
  for await (const chunk of verb.stdout) {
    output += chunk;
    if (output.split('\n').length > 2) break;
  }
  verb.kill();
  await ended;
  const [put = '', deletion = ''] = output.split('\n');
  t.match(put, new RegExp(`^${revision} +line +first$`));
  t.match(deletion, new RegExp(`^${revision + 1} +line +deleted +before: first$`));
});

/** The first parts of an endless body. */
async function firstOf(response: Response, end: string, count: number): Promise<readonly string[]> {
  let body = '';
  for await (const chunk of response.body ?? []) {
    body += Buffer.from(chunk).toString();
    if (body.split(end).length > count) break;
  }
  return body.split(end).slice(0, count);
}
