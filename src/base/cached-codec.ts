import { MessageReader } from './message-reader.js';
import { MessageWriter } from './message-writer.js';

interface Codec<Message> {
  encode(message: Message, writer?: MessageWriter): MessageWriter;
  decode(input: MessageReader | Uint8Array, length?: number): Message;
}

/** The decoded messages that are kept, and the bytes of each. */
const recentMax = 8;
const bytesMax = 512;

/**
 * For a small message that recurs as a field of others: the header of chain messages. The same object is encoded once, and the same bytes
 * decode to the same object. So nobody may change such a message.
 */
export function cachedCodec<Message extends object>(codec: Codec<Message>): Codec<Message> {
  const written = new WeakMap<Message, Uint8Array>();
  const recent: { readonly bytes: Uint8Array; readonly message: Message }[] = [];
  return {
    encode(message, writer = new MessageWriter()) {
      let bytes = written.get(message);
      if (bytes === undefined) {
        bytes = codec.encode(message).finish();
        written.set(message, bytes);
      }
      return writer.raw(bytes);
    },
    decode(input, length) {
      if (!(input instanceof MessageReader) || length === undefined || length > bytesMax) {
        return codec.decode(input, length);
      }
      for (const { bytes, message } of recent) {
        if (bytes.length === length && input.skipIfEqual(bytes)) return message;
      }
      const bytes = new Uint8Array(input.bytes(length));
      const message = codec.decode(bytes);
      if (recent.unshift({ bytes, message }) > recentMax) recent.pop();
      return message;
    },
  };
}
