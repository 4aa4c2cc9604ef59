import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { type WebSocket, WebSocketServer } from 'ws';
import type { KeychainError } from '../../base/errors.js';
import type { Arrival } from '../../rpc/request-memory.js';
import type { HttpCall } from './route.js';

/* Continues an admitted request as a WebSocket. Few servers need the library, so this file is loaded with the first one. */

/** Bytes of a client's ping or pong besides its data. */
const controlFrameBytes = 6;
/** Milliseconds that a client has to confirm the close. */
const closeTimeout = 1_000;

export interface WebSocketOptions {
  /** A longer message closes the WebSocket with the code 1009, before its bytes are kept. */
  readonly messageBytesMax: number;
  opened(socket: WebSocket): void;
  /** An incomplete message has stalled, or finds no memory. */
  refuse(error: KeychainError): void;
}

/** A malformed handshake is answered with 400, and `opened` is not called. */
export function acceptWebSocket(call: HttpCall, options: WebSocketOptions): void {
  const { socket } = call.message;
  const settings = {
    noServer: true,
    clientTracking: false,
    maxPayload: options.messageBytesMax,
    autoPong: false,
    closeTimeout,
    handleProtocols: (offered: ReadonlySet<string>) => offered.has('Bearer') && 'Bearer',
  };
  const request = call.message as IncomingMessage;
  new WebSocketServer(settings).handleUpgrade(request, socket, Buffer.alloc(0), (opened) => {
    // The library has closed the WebSocket with the cause.
    opened.on('error', () => undefined);
    // Pongs must not pile up for a client that reads nothing.
    opened.on('ping', (data) => socket.writableNeedDrain || opened.pong(data));
    chargeArrivals(call, socket, opened, options.refuse);
    options.opened(opened);
  });
}

/** Counts the incomplete message in the memory for requests. The library does not tell its size, so it is the bytes since the last one. */
function chargeArrivals(
  call: HttpCall,
  socket: Socket,
  opened: WebSocket,
  refuse: Arrival['refuse'],
): void {
  const { requests } = call.guard.options.memory;
  const arrival: Arrival = {
    share: call.connection.account.requests,
    heldBytes: 0,
    heardAtTick: 0,
    refuse: (error) => {
      // The library would go on gathering the message until the client confirms the close.
      opened.pause();
      refuse(error);
    },
  };
  let bytes = 0;
  let isNew = false;
  const passed = (data: Buffer): void => {
    bytes = Math.max(0, bytes - controlFrameBytes - data.length);
  };
  opened.on('ping', passed).on('pong', passed);
  opened.on('message', () => {
    bytes = 0;
    isNew = true;
  });
  // The library's own listener runs between these two.
  socket.prependListener('data', (chunk: Buffer) => {
    bytes += chunk.length;
  });
  socket.on('data', (chunk: Buffer) => {
    requests.holdsMessage(arrival, bytes, isNew || bytes === 0, chunk.length);
    isNew = false;
  });
  call.whenGone(() => requests.end(arrival));
}
