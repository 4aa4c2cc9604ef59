import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import t from 'tap';
import { connected, write } from '../../src/net/socket/sockets.js';

async function pair(): Promise<readonly [writer: Socket, reader: Socket]> {
  const server = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const writer = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [[reader]] = await Promise.all([once(server, 'connection'), connected(writer)]);
  server.close();
  return [writer, reader];
}

t.test('the kernel takes a small write at once', async (t) => {
  const [writer, reader] = await pair();
  t.equal(write(writer, [Buffer.from('a'), Buffer.from('bc')]), true);
  writer.end();
  t.equal(String(await buffer(reader)), 'abc');
});

t.test('the rest of a large write waits, and no later write overtakes it', async (t) => {
  const [writer, reader] = await pair();
  const parts = [randomBytes(5), randomBytes(32 << 20), randomBytes(7)];
  const later = randomBytes(9);
  const written: string[] = [];
  t.equal(
    write(writer, parts, () => written.push('large')),
    false,
  );
  // Makes room in the kernel before the event loop can fill it again.
  const { fd } = (reader as unknown as { _handle: { fd: number } })._handle;
  const room = Buffer.alloc(1 << 20);
  const first = room.subarray(0, readSync(fd, room));
  t.equal(
    write(writer, [later], () => written.push('later')),
    false,
  );
  writer.end();
  const all = Buffer.concat([first, await buffer(reader)]);
  t.ok(all.equals(Buffer.concat([...parts, later])), 'each byte arrives once, in order');
  t.same(written, ['large', 'later']);
});

t.test('a write to a broken connection ends as an error of the socket', async (t) => {
  const [writer, reader] = await pair();
  reader.resetAndDestroy();
  const failed = once(writer, 'error');
  await new Promise<void>((over) => t.equal(write(writer, [Buffer.from('a')], over), false));
  t.match((await failed)[0].code, /^(EPIPE|ECONNRESET)$/);
});
