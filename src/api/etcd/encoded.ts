import { BinaryReader, BinaryWriter } from '@bufbuild/protobuf/wire';

/*
 * Answers that may be too large for memory. Protobuf allows a message to be the concatenation of its fields, so an answer is a list of
 * pieces. The length of each piece is known at once, and the bytes of a large one are read when the client has taken those before.
 */

export type Piece = Uint8Array | LazyPiece;

export interface LazyPiece {
  readonly length: number;
  /** Each part holds whole fields. */
  parts(): AsyncIterable<Uint8Array>;
}

export function lengthOf(pieces: readonly Piece[]): number {
  return pieces.reduce((sum, { length }) => sum + length, 0);
}

export async function* partsOf(pieces: readonly Piece[]): AsyncIterable<Uint8Array> {
  for (const piece of pieces) {
    if (piece instanceof Uint8Array) yield piece;
    else yield* piece.parts();
  }
}

/** The tag of a field with a length. It has one byte up to field 15. */
function tagOf(field: number): number {
  return (field << 3) | 2;
}

/** A message as a field of another one. */
export function asField<P extends Piece>(field: number, message: readonly P[]): (P | Uint8Array)[] {
  return [new BinaryWriter().uint32(tagOf(field)).uint32(lengthOf(message)).finish(), ...message];
}

/** Gives the items of a repeated field another field number, in place. */
export function renumbered(field: number, piece: Piece): Piece {
  if (piece instanceof Uint8Array) return renumber(field, piece);
  return { length: piece.length, parts: () => renumberedParts(field, piece) };
}

async function* renumberedParts(field: number, piece: LazyPiece): AsyncIterable<Uint8Array> {
  for await (const part of piece.parts()) yield renumber(field, part);
}

function renumber(field: number, items: Uint8Array): Uint8Array {
  for (const reader = new BinaryReader(items); reader.pos < items.length; reader.bytes()) {
    items[reader.pos] = tagOf(field);
    reader.pos += 1;
  }
  return items;
}

/** Bytes of a field with this many bytes of content. */
export function fieldBytes(length: number): number {
  return numberBytes(length) + length;
}

/** Bytes of a field with a number. A field with 0 is left out. */
export function numberBytes(value: number): number {
  let bytes = value > 0 ? 1 : 0;
  for (let rest = value; rest >= 1; rest /= 128) bytes += 1;
  return bytes;
}
