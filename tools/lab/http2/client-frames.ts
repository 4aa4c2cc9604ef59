import { encodedHeaders, type Header } from '../../../src/net/hpack/header-encoder.js';
import { frameHeadBytes, frameType, setting } from '../../../src/net/http2/frames.js';

export const preface: Buffer = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');

export function frame(
  type: number,
  flags: number,
  streamId: number,
  payload: Uint8Array = new Uint8Array(0),
): Buffer {
  const head = Buffer.alloc(frameHeadBytes);
  head.writeUIntBE(payload.byteLength, 0, 3);
  head[3] = type;
  head[4] = flags;
  head.writeUInt32BE(streamId, 5);
  return Buffer.concat([head, payload]);
}

export function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

export function settings(values: Partial<Record<keyof typeof setting, number>> = {}): Buffer {
  const payload = Object.entries(values).map(([name, value]) =>
    Buffer.concat([Buffer.from([0, setting[name as keyof typeof setting]]), uint32(value)]),
  );
  return frame(frameType.settings, 0, 0, Buffer.concat(payload));
}

export function windowUpdate(streamId: number, bytes: number): Buffer {
  return frame(frameType.windowUpdate, 0, streamId, uint32(bytes));
}

/** The headers of a call. */
export function callHeaders(path: string, more: readonly Header[] = []): Buffer {
  return encodedHeaders([
    [':method', 'POST'],
    [':scheme', 'http'],
    [':path', path],
    [':authority', 'localhost'],
    ['te', 'trailers'],
    ['content-type', 'application/grpc'],
    ...more,
  ]);
}

/** A message with its length before it. */
export function grpcFrame(message: Uint8Array): Buffer {
  return Buffer.concat([Buffer.of(0), uint32(message.byteLength), message]);
}
