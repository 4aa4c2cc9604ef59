/**
 * The kinds of frames, by their first byte. HTTP/1.1, HTTP/2 and TLS begin with other bytes, in both directions: so each end
 * of a connection sees at the first byte whether the other end speaks frames.
 */
export const frameKind = { opening: 1, opened: 2, message: 3, closing: 4 } as const;

export type FrameKind = (typeof frameKind)[keyof typeof frameKind];

export interface Frame {
  readonly kind: number;
  readonly body: Buffer;
}

/** One byte for the kind, four for the length of the body. */
export const frameHeadBytes = 5;

export function isFrameKind(byte: number | undefined): boolean {
  return byte !== undefined && byte >= frameKind.opening && byte <= frameKind.closing;
}

/** Writes a head at the start of `target`. */
export function writeHead(target: Buffer, kind: FrameKind, bodyBytes: number): void {
  target[0] = kind;
  target.writeUInt32BE(bodyBytes, 1);
}
