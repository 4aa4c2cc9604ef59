import { closeSync } from 'node:fs';
import { promisify } from 'node:util';
import { openLibc } from './libc.js';

/* Node has no datagram sockets of the Unix domain. */

/** Linux's AF_UNIX, SOCK_DGRAM and MSG_DONTWAIT. */
const [unixDomain, datagrams, withoutWaiting] = [1, 2, 0x40];

/** @param address a path, or `@` and a name in Linux's abstract namespace */
export async function sendDatagram(address: string, bytes: Buffer): Promise<void> {
  if (address.startsWith('@')) return sendToAbstract(address.slice(1), bytes);
  const { DgramSocket } = await import('node-unix-socket');
  const socket = new DgramSocket();
  const send = promisify(socket.sendTo.bind(socket));
  await send(bytes, 0, bytes.length, address).finally(() => socket.close());
}

/** The `sockaddr_un` of an abstract name. Its length is a part of the name. */
function abstractAddress(name: string): Buffer {
  return Buffer.concat([
    new Uint8Array(Uint16Array.of(unixDomain).buffer),
    Buffer.from(`\0${name}`),
  ]);
}

/** The library pads each address with zeros, which makes it another abstract name. */
function sendToAbstract(name: string, bytes: Buffer): void {
  const { socket, sendto } = openLibc({
    socket: { arguments: ['i32', 'i32', 'i32'], return: 'i32' },
    sendto: { arguments: ['i32', 'pointer', 'u64', 'i32', 'pointer', 'u32'], return: 'i64' },
  });
  const [fd, to] = [socket(unixDomain, datagrams, 0), abstractAddress(name)];
  const sent = sendto(fd, bytes, BigInt(bytes.length), withoutWaiting, to, to.length);
  if (fd >= 0) closeSync(fd);
  if (sent < 0) throw new Error('no socket of this name takes datagrams');
}
