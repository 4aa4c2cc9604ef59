import { type OnReadOpts, Socket, type SocketConstructorOpts } from 'node:net';
import { TLSSocket } from 'node:tls';

/*
 * All connections with frames read into one piece of memory. If each read of a small message got 64 KiB of its own, as it usually
 * does, this would take most of the CPU of the message.
 */
const memory = Buffer.allocUnsafeSlow(64 << 10);

/** Gets the bytes of each read. They belong to the taker. */
export type TakeChunk = (chunk: Buffer) => void;

/** An option for a new socket. */
export function readsTo(take: TakeChunk): { readonly onread: OnReadOpts } {
  const callback = (bytes: number): boolean => {
    take(Buffer.from(memory.subarray(0, bytes)));
    return true;
  };
  return { onread: { buffer: memory, callback } };
}

/**
 * The same connection with such reads; the given socket is of no use any more. Only a new socket can have them, so this needs
 * the handle, which is not a public part of Node. Without a handle, and with TLS, the given socket is returned, and reads as usual.
 */
export function takeOver(socket: Socket, take: TakeChunk): Socket {
  const internal = socket as unknown as { _handle?: object | null };
  const handle = internal._handle;
  if (typeof handle !== 'object' || handle === null || socket instanceof TLSSocket) {
    socket.on('data', take);
    return socket;
  }
  const begin: Buffer | null = socket.read();
  internal._handle = null;
  socket.destroy();
  const options = { handle, allowHalfOpen: socket.allowHalfOpen, ...readsTo(take) };
  const same = new Socket(options as SocketConstructorOpts);
  if (begin !== null) process.nextTick(take, begin);
  same.resume();
  return same;
}
