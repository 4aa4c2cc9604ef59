import type { IncomingMessage } from 'node:http';
import { KeychainError } from '../../base/errors.js';
import { GatheredBytes } from '../../base/gathered-bytes.js';
import { type OperationLimits, validateValueSize } from '../../data/limits.js';
import type { Arrival, RequestMemory } from '../../rpc/request-memory.js';
import type { HttpCall } from './route.js';

/** Bytes of JSON around a key and a value. */
const jsonSlackBytes = 1_024;
/** Bytes of JSON around the keys and values of a transaction. */
export const txnSlackBytes = 64 << 10;
/** A byte of a key in JSON has at most six: \u0000. */
const jsonBytesPerKeyByte = 6;
/** This many bytes of a body that is too large are read and dropped, so that the client sees the answer. */
const drainBytesMax = 64 << 20;

/** Reads a body that is the value itself. */
export function readValueBody(call: HttpCall, limits: OperationLimits): Promise<Uint8Array> {
  const tooLarge = (bytes: number) => validateValueSize(bytes, limits);
  return new Promise((resolve, reject) => {
    new Body(call, limits.valueBytesMax, { resolve, reject, tooLarge });
  });
}

/** Reads a body of JSON that holds a key, and a value in base64. @param slackBytes other bytes that it may have */
export function readJsonBody(
  call: HttpCall,
  limits: OperationLimits,
  slackBytes = jsonSlackBytes,
): Promise<Uint8Array> {
  const value = Math.ceil((limits.valueBytesMax * 4) / 3);
  const bytesMax = value + limits.keyBytesMax * jsonBytesPerKeyByte + slackBytes;
  const tooLarge = (bytes: number) =>
    // The value's exact size is unknown: the body is larger than any body with a valid value.
    validateValueSize(Math.max(Math.floor((bytes * 3) / 4), limits.valueBytesMax + 1), limits);
  return new Promise((resolve, reject) => {
    new Body(call, bytesMax, { resolve, reject, tooLarge });
  });
}

interface Reader {
  resolve(body: Uint8Array): void;
  reject(error: KeychainError): void;
  tooLarge(bytes: number): KeychainError | undefined;
}

/** A body that is too large is refused after it was read to its end, so that the connection stays usable. */
class Body implements Arrival {
  readonly #message: IncomingMessage;
  readonly #requests: RequestMemory;
  readonly #bytesMax: number;
  readonly #reader: Reader;
  readonly #gathered = new GatheredBytes();
  /** From the content-length header; undefined if there is none. */
  readonly #length: number | undefined;
  /** Bytes that have arrived, including dropped ones. */
  #bytes = 0;
  heldBytes = 0;
  begunAtTick = 0;

  constructor({ message, guard }: HttpCall, bytesMax: number, reader: Reader) {
    const { requests } = guard.options.memory;
    this.#message = message;
    this.#requests = requests;
    this.#bytesMax = bytesMax;
    this.#reader = reader;
    const length = message.headers['content-length'];
    this.#length = length === undefined ? undefined : Number(length);
    requests.begin(this);
    message.on('data', (chunk: Buffer) => this.#arrived(chunk));
    message.on('end', () => this.#ended());
    const gone = (): void => {
      requests.end(this);
      reader.reject(new KeychainError('BAD_REQUEST', 'the body ended early', { field: 'body' }));
    };
    message.on('error', gone);
    message.on('aborted', gone);
  }

  get connection(): object {
    return this.#message.socket;
  }

  /** Stops reading: the answer closes the connection. */
  refuse(error: KeychainError): void {
    this.#message.removeAllListeners('data');
    this.#message.pause();
    this.#gathered.clear();
    this.#reader.reject(error);
  }

  #arrived(chunk: Buffer): void {
    this.#bytes += chunk.byteLength;
    if (this.#bytes <= this.#bytesMax) {
      this.#gathered.add(chunk, this.#length);
    } else this.#gathered.clear();
    this.#requests.holds(this, this.#gathered.heldBytes);
    if (this.#bytes > drainBytesMax + this.#bytesMax) {
      this.#requests.end(this);
      this.refuse(this.#tooLarge());
    }
  }

  #ended(): void {
    this.#requests.end(this);
    if (this.#bytes > this.#bytesMax) this.#reader.reject(this.#tooLarge());
    else this.#reader.resolve(this.#gathered.bytes);
  }

  #tooLarge(): KeychainError {
    return (
      this.#reader.tooLarge(this.#bytes) ??
      new KeychainError('BAD_REQUEST', 'the body is too large')
    );
  }
}
