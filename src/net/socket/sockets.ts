import { once } from 'node:events';
import { writevSync } from 'node:fs';
import { Socket, type SocketConstructorOpts } from 'node:net';
import { TLSSocket } from 'node:tls';
import { copyOf, partOf } from '../../base/bytes.js';

/*
 * All connections of frames and of HTTP/2 read into one piece of memory. If each read of a small message got 64 KiB of its own, as it usually
 * does, this would take most of the CPU of the message.
 */
const memory = Buffer.allocUnsafeSlow(64 << 10);

/** Gets the bytes of each read. The next read may write over them: see `owned`. */
export type TakeChunk = (chunk: Buffer) => void;

/** Bytes of a chunk that may be kept. */
export function owned(part: Buffer): Buffer {
  return part.buffer === memory.buffer ? copyOf(part) : part;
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
  const callback = (bytes: number): boolean => {
    take(partOf(memory, 0, bytes));
    return true;
  };
  const onread = { buffer: memory, callback };
  const options = { handle, allowHalfOpen: socket.allowHalfOpen, onread };
  const same = new Socket(options as SocketConstructorOpts);
  successors.set(socket, same);
  if (begin !== null) process.nextTick(take, begin);
  same.resume();
  return same;
}

/** The sockets that `takeOver` has made, by the socket that they replace. */
const successors = new WeakMap<Socket, Socket>();

/** Calls the listener when the connection of a socket is closed, even if another socket has taken it over. */
export function whenClosed(socket: Socket, listener: () => void): void {
  socket.once('close', () => {
    const successor = successors.get(socket);
    if (successor === undefined || successor.closed) listener();
    else whenClosed(successor, listener);
  });
}

/**
 * Writes the parts in order. Node's streams cost a small message more than its system call, so they only get the bytes that the kernel
 * does not take at once. True: the kernel has all bytes. Otherwise `written` is called when it has, or when the connection is over.
 */
export function write(socket: Socket, parts: readonly Uint8Array[], written?: () => void): boolean {
  let taken = tryWrite(socket, parts);
  const rest: Uint8Array[] = [];
  for (const part of parts) {
    if (taken < part.length) rest.push(taken > 0 ? part.subarray(taken) : part);
    taken -= part.length;
  }
  const last = rest.pop();
  if (last === undefined) return true;
  if (rest.length > 0) socket.cork();
  for (const part of rest) socket.write(part);
  socket.write(last, written);
  if (rest.length > 0) socket.uncork();
  return false;
}

/** Returns the bytes that the kernel took: none with TLS, or behind bytes that wait in the socket. */
function tryWrite(socket: Socket, parts: readonly Uint8Array[]): number {
  if (socket instanceof TLSSocket || socket.writableLength > 0 || !socket.writable) return 0;
  const fd = (socket as { _handle?: { fd?: number } | null })._handle?.fd ?? -1;
  try {
    return fd < 0 || socket.connecting ? 0 : writevSync(fd, parts);
  } catch {
    // The kernel's buffer is full, or the connection is broken: `socket.write` handles both.
    return 0;
  }
}

/** Milliseconds for which an ended connection may make no progress with its last bytes. */
export const lingerMs = 2_000;

/**
 * Ends a connection after the bytes that were written. What still arrives is read and dropped: if a socket is closed with unread bytes,
 * the kernel may take back what the other end has not read yet.
 */
export function endGently(socket: Socket): void {
  socket.end();
  socket.setTimeout(lingerMs, () => socket.destroy());
}

/** The connections of one protocol at a listener, each with what serves it. */
export class OpenConnections<Served> extends Map<Socket, Served> {
  #emptied: () => void = () => undefined;

  /** Keeps the connection until its socket is closed. */
  keep(socket: Socket, served: Served): void {
    this.set(socket, served);
    socket.once('close', () => {
      this.delete(socket);
      if (this.size === 0) this.#emptied();
    });
  }

  /** Resolves when all are closed. */
  emptied(): Promise<void> {
    return new Promise((resolve) => {
      this.#emptied = resolve;
      if (this.size === 0) resolve();
    });
  }
}

/** Rejects with the error of the socket. */
export async function connected(socket: Socket): Promise<Socket> {
  await once(socket, 'connect');
  return socket;
}
