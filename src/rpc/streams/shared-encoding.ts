import { type Encoder, encoded } from '../../base/message-writer.js';

/*
 * Thousands of watches may get the same changes, and a slow client keeps its message for long. So the changes of a large message are
 * encoded once, and all streams send the same bytes. Protobuf allows that: a message may be the concatenation of its fields.
 */

/** Up to this many bytes of changes, a transport copies the message anyway. */
export const unsharedBytesMax = 16 << 10;
/** A large list is encoded in pieces of about this size: a writer takes three times the memory of its message. */
const pieceBytes = 256 << 10;

/** Calls `make` once for all lists with the very same items. The result is kept as long as the first item is. */
export function onceForItems<Item extends object, Made>(
  make: (items: readonly Item[]) => Made,
): (items: readonly Item[]) => Made {
  const known = new WeakMap<Item, { readonly items: readonly Item[]; readonly made: Made }>();
  return (items) => {
    const [first] = items;
    const found = first && known.get(first);
    if (found !== undefined && areSame(found.items, items)) return found.made;
    const made = make(items);
    if (first !== undefined) known.set(first, { items, made });
    return made;
  };
}

function areSame(a: readonly object[], b: readonly object[]): boolean {
  return a === b || (a.length === b.length && a.every((item, at) => item === b[at]));
}

/** Returns a `responsePieces` for messages with one large list. The first piece has all other fields; the others are shared. */
export function sharingList<
  Field extends string,
  Item extends object,
  Message extends Readonly<Record<Field, readonly Item[]>>,
>(
  type: Encoder<Message> & { decode(bytes: Uint8Array): Message },
  field: Field,
  bytesOf: (item: Item) => number,
): (message: Message) => readonly Uint8Array[] | undefined {
  const empty = type.decode(new Uint8Array(0));
  const piecesOf = onceForItems((items: readonly Item[]) => {
    const pieces: Uint8Array[] = [];
    let [begin, bytes] = [0, 0];
    for (const [at, item] of items.entries()) {
      bytes += bytesOf(item);
      if (bytes < pieceBytes && at < items.length - 1) continue;
      pieces.push(encoded(type, { ...empty, [field]: items.slice(begin, at + 1) }));
      [begin, bytes] = [at + 1, 0];
    }
    return pieces;
  });
  return (message) => {
    let bytes = 0;
    for (const item of message[field]) {
      bytes += bytesOf(item);
      if (bytes <= unsharedBytesMax) continue;
      return [encoded(type, { ...message, [field]: [] }), ...piecesOf(message[field])];
    }
    return undefined;
  };
}
