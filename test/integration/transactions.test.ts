import t from 'tap';
import { KeychainError } from '../../src/client/client.js';
import { servingIds } from '../../tools/lab/processes/cluster.js';
import { differencesFromReplay } from '../../tools/lab/processes/inspect.js';
import { startLab } from '../support/labs.js';
import { refusal } from '../support/refusal.js';

const lab = await startLab(t, { servers: 3 });
const all = ['server-1', 'server-2', 'server-3'];
const text = (value: Uint8Array | undefined): string => Buffer.from(value ?? []).toString();

t.test('increments are applied exactly once while the head is killed', async (t) => {
  const clients = Array.from({ length: 8 }, () => lab.client({ timeoutMs: 15_000 }));
  let applied = 0;
  let isOver = false;
  const errors: string[] = [];
  const sums = new Set<bigint>();
  const running = clients.map(async (client) => {
    while (!isOver) {
      try {
        sums.add(await client.increment('counter'));
        applied += 1;
      } catch (error) {
        errors.push(`${KeychainError.from(error).reason}: ${KeychainError.from(error).message}`);
      }
    }
  });
  for (let round = 0; round < 2; round += 1) {
    const ids = servingIds(await lab.serving(all));
    const [head = ''] = ids;
    const before = applied;
    while (applied < before + 200) await new Promise((resolve) => setTimeout(resolve, 10));
    await lab.kill(head);
    await lab.serving(ids.filter((id) => id !== head));
    lab.start(head);
    await lab.serving(all);
  }
  isOver = true;
  await Promise.all(running);
  t.same(errors, []);
  t.equal(sums.size, applied, 'each client got a sum of its own');
  t.equal(text((await lab.client().get('counter'))?.value), String(applied));
  t.same(await differencesFromReplay(lab), []);
});

t.test('a client changes a value only if nobody else has', async (t) => {
  const client = lab.client();
  const created = await client.compareAndSet('lock', 0, 'mine');
  t.ok(created !== undefined);
  t.equal(await client.compareAndSet('lock', 0, 'yours'), undefined);
  const found = await client.get('lock');
  t.same([text(found?.value), found?.revision], ['mine', created?.revision]);
  t.equal(await client.compareAndDelete('lock', (found?.revision ?? 0) - 1), undefined);
  t.ok(await client.compareAndDelete('lock', found?.revision ?? 0));
  t.equal(await client.get('lock'), undefined);
});

t.test('a transaction moves a value, or changes nothing', async (t) => {
  const client = lab.client();
  await client.put('from', '10');
  const move = () =>
    client.txn({
      compare: [{ key: 'from', value: '10' }],
      success: [{ increment: 'from', by: -10 }, { increment: 'to', by: 10n }, { get: 'from' }],
      failure: [{ get: 'to' }, { get: 'none' }],
    });
  const shown = async () => {
    const { succeeded, results } = await move();
    return [succeeded, ...results.map(({ object }) => object && text(object.value))];
  };
  t.same(await shown(), [true, '0', '10', '0']);
  t.same(await shown(), [false, '10', undefined]);
  await client.append('to', ' coins');
  await t.rejects(client.increment('to'), refusal('CONDITION_FAILED'));
  await t.rejects(
    client.txn({ success: [{ delete: 'to' }, { append: 'to', value: '' }] }),
    refusal('BAD_REQUEST'),
  );
  t.equal(text((await client.get('to'))?.value), '10 coins');
});

t.test('transactions read and delete ranges, nest, and have one answer', async (t) => {
  const client = lab.client();
  for (const n of [1, 2, 3]) await client.put(`tree/${n}`, String(n));
  const url = `http://${lab.of('proxy')[0]?.http}/v1/txn`;
  const headers = { 'x-keychaindb-request-id': `${'ef'.repeat(16)}:1` };
  const tree = { prefix: 'tree/' };
  const ask = async () => {
    const compare = [{ keys: tree, version: 1 }];
    const inner = {
      compare: [{ keys: { prefix: 'none' }, version: 0 }],
      success: [{ range: tree }],
    };
    const success = [
      { deleteRange: { from: 'tree/2', to: 'tree0' } },
      { put: { key: 'tree/3', valueText: 'new' } },
      { txn: inner },
    ];
    const body = JSON.stringify({ compare, success });
    const reply = await fetch(url, { method: 'POST', headers, body });
    return (await reply.json()) as { readonly results: readonly object[] };
  };
  const first = await ask();
  const keyOf = (key: string) => ({ key: Buffer.from(key).toString('base64') });
  t.match(first.results, [
    { deleted: '2' },
    { existed: false },
    {
      txn: {
        succeeded: true,
        results: [{ range: { entries: [keyOf('tree/1'), keyOf('tree/3')] } }],
      },
    },
  ]);
  await client.put('tree/1', 'later');
  const { results } = await ask();
  t.same(results, first.results, 'the state of that time is read again');
  t.same(await differencesFromReplay(lab), []);
});

t.test('a transaction that a client sends twice by HTTP has one answer', async (t) => {
  const client = lab.client();
  await client.put('seen', 'first');
  const url = `http://${lab.of('proxy')[0]?.http}/v1/txn`;
  const headers = { 'x-keychaindb-request-id': `${'cd'.repeat(16)}:1` };
  const success = [{ get: { key: 'seen' } }, { increment: { key: 'runs' } }];
  const ask = async () => {
    const reply = await fetch(url, { method: 'POST', headers, body: JSON.stringify({ success }) });
    const { results, revision } = (await reply.json()) as { results: object[]; revision: string };
    return { results, revision };
  };
  const first = await ask();
  await client.put('seen', 'second');
  t.match(first.results, [{ object: { value: Buffer.from('first').toString('base64') } }, {}]);
  t.same(await ask(), first);
  t.equal(text((await client.get('runs'))?.value), '1');
});
