import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import {
  DeleteObjectCommand,
  GetObjectCommand,
  ListObjectsV2Command,
  PutObjectCommand,
  type S3Client,
  type S3ServiceException,
} from '@aws-sdk/client-s3';
import { KeychainError } from '../../base/errors.js';
import { type Listing, type ObjectStore, objectRefused, type StoreCall } from './archive.js';
import { newS3Client } from './s3-client.js';

/** An upload reports its progress after this many bytes. */
const chunkBytes = 64 << 10;

const badCredentials =
  /^(InvalidAccessKeyId|SignatureDoesNotMatch|ExpiredToken|InvalidToken|TokenRefreshRequired)$/;
/** The codes with which providers ask for the bucket in the host name. */
const pathStyleRefused =
  /^(SecondLevelDomainForbidden|PathStyleDomainForbidden|VirtualHostDomainRequired|InvalidPathAccess)$/;
/** A download may fail with these while other objects are readable. */
const objectErrors = /^(InvalidObjectState|AccessDenied)$/;

/** As IAM names it. */
type Action = 'PutObject' | 'GetObject' | 'ListBucket' | 'DeleteObject';

/** An archive in an S3-compatible bucket. The SDK finds endpoint, region and credentials, and refreshes those of a role. */
export class S3Store implements ObjectStore {
  readonly #bucket: string;
  readonly #path: string;
  #client: Promise<S3Client> | undefined;
  /** The calls under way for each client. One that was replaced is destroyed after its last call. */
  readonly #calls = new Map<S3Client, number>();
  #refusesPathStyle = false;

  /** @param path within the bucket: empty, or ends with a slash */
  constructor(bucket: string, path: string) {
    this.#bucket = bucket;
    this.#path = path;
  }

  async put(
    name: string,
    bytes: Uint8Array,
    { signal: abortSignal, progress }: StoreCall,
  ): Promise<void> {
    // A bucket with Object Lock refuses an upload without a checksum.
    const ContentMD5 = createHash('md5').update(bytes).digest('base64');
    const command = new PutObjectCommand({ ...this.#placeOf(name), Body: bytes, ContentMD5 });
    // The body becomes a stream only after it was signed: the SDK neither signs nor repeats a stream.
    command.middlewareStack.add(
      (next) => (args) => {
        const body = bytes.length > chunkBytes ? Readable.from(chunksOf(bytes, progress)) : bytes;
        return next({ ...args, request: { ...Object(args.request), body } });
      },
      { step: 'deserialize', priority: 'low' },
    );
    await this.#send('PutObject', (client) => client.send(command, { abortSignal }));
  }

  get(name: string, { signal: abortSignal, progress }: StoreCall): Promise<Uint8Array | undefined> {
    return this.#send('GetObject', async (client) => {
      const command = new GetObjectCommand(this.#placeOf(name));
      const response = await client.send(command, { abortSignal }).catch(ignoreAbsent);
      if (response === undefined) return undefined;
      const chunks: Uint8Array[] = [];
      for await (const chunk of response.Body as Readable) {
        chunks.push(chunk);
        progress();
      }
      return Buffer.concat(chunks);
    });
  }

  async list(folder: string, { signal: abortSignal, progress }: StoreCall): Promise<Listing> {
    const request = { Bucket: this.#bucket, Prefix: this.#path + folder, Delimiter: '/' };
    const { length } = request.Prefix;
    const found = new Map<string, string>();
    let token: string | undefined;
    do {
      const command = new ListObjectsV2Command({ ...request, ContinuationToken: token });
      const page = await this.#send('ListBucket', (client) =>
        client.send(command, { abortSignal }),
      );
      for (const { Key = '', Size, ETag, StorageClass } of page.Contents ?? [])
        found.set(Key.slice(length), `${Size} ${ETag} ${StorageClass}`);
      for (const { Prefix = '' } of page.CommonPrefixes ?? []) found.set(Prefix.slice(length), '');
      const next = page.NextContinuationToken;
      if (page.IsTruncated && (!next || next === token)) {
        const message = `the bucket ${this.#bucket} has cut a listing after ${found.size} names, and gives no token for the rest: use a store that supports ListObjectsV2`;
        throw new KeychainError('BAD_REQUEST', message);
      }
      token = page.IsTruncated ? next : undefined;
      progress();
    } while (token !== undefined);
    found.delete('');
    return found;
  }

  async delete(name: string, { signal: abortSignal }: StoreCall): Promise<void> {
    const command = new DeleteObjectCommand(this.#placeOf(name));
    // Most stores have no folders, and they differ in how they say so.
    const ignore = name.endsWith('/') ? (): undefined => undefined : ignoreAbsent;
    await this.#send('DeleteObject', (client) =>
      client.send(command, { abortSignal }).catch(ignore),
    );
  }

  close(): void {
    for (const client of this.#calls.keys()) client.destroy();
  }

  #placeOf(name: string): { readonly Bucket: string; readonly Key: string } {
    return { Bucket: this.#bucket, Key: this.#path + name };
  }

  /** After a refusal that newer files may cure, it tries once more with a new client. */
  async #send<Result>(
    action: Action,
    work: (client: S3Client) => Promise<Result>,
    isRepeat = false,
  ): Promise<Result> {
    this.#client ??= newS3Client(this.#refusesPathStyle);
    const making = this.#client;
    const client = await making.catch((error: unknown) => {
      this.#client = undefined;
      throw error;
    });
    this.#calls.set(client, (this.#calls.get(client) ?? 0) + 1);
    try {
      return await work(client);
    } catch (error) {
      const failure = failureOf(error, action, `the bucket ${this.#bucket}`);
      this.#refusesPathStyle ||= pathStyleRefused.test((error as Error).name);
      if (isRepeat && action === 'GetObject' && objectErrors.test((error as Error).name))
        throw objectRefused(failure);
      // An append-only bucket refuses every deletion.
      if (isRepeat || failure.reason === 'NOT_SERVING' || action === 'DeleteObject') throw failure;
      if (this.#client === making) this.#client = undefined;
    } finally {
      const calls = (this.#calls.get(client) ?? 1) - 1;
      this.#calls.set(client, calls);
      if (calls === 0 && this.#client !== making && this.#calls.delete(client)) client.destroy();
    }
    return this.#send(action, work, true);
  }
}

function* chunksOf(bytes: Uint8Array, progress: () => void): Iterable<Uint8Array> {
  for (let at = 0; at < bytes.length; at += chunkBytes) {
    yield bytes.subarray(at, at + chunkBytes);
    progress();
  }
}

function ignoreAbsent(error: Error): undefined {
  if (error.name !== 'NoSuchKey') throw error;
}

/** Passes on only the code of an error: its text may quote a credential. */
function failureOf(error: unknown, action: Action, bucket: string): KeychainError {
  const { name, code = name, message } = error as NodeJS.ErrnoException;
  // `statusCode` is the answer of a proxy to CONNECT.
  const { $metadata, statusCode } = error as Partial<S3ServiceException & { statusCode: number }>;
  const status = $metadata?.httpStatusCode ?? statusCode;
  const cause = `(${String(code).slice(0, 64)}${status === undefined ? '' : `, HTTP ${status}`})`;
  const wrong = (text: string): KeychainError => new KeychainError('BAD_REQUEST', text);
  const refused = (text: string): KeychainError => new KeychainError('NOT_PERMITTED', text);
  const keys = 'AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY';
  if (name === 'NoSuchBucket') return wrong(`${bucket} does not exist: create it first`);
  if (message === 'Region is missing')
    return wrong(`the region of ${bucket} is unknown: set AWS_REGION`);
  if (pathStyleRefused.test(name))
    return wrong(
      `${bucket} refuses path-style requests ${cause}: set AWS_S3_ADDRESSING_STYLE=virtual`,
    );
  if (/CERT|UNABLE_TO_VERIFY/.test(code))
    return wrong(
      `the certificate of ${bucket} is not trusted ${cause}: name its CA in AWS_CA_BUNDLE, and check AWS_ENDPOINT_URL`,
    );
  if (name === 'RequestTimeTooSkewed')
    return refused(`${bucket} refuses the time of this machine ${cause}: set its clock`);
  if (name === 'InvalidObjectState')
    return refused(
      `an object in ${bucket} is in cold storage ${cause}: restore it, and change the bucket's lifecycle rule`,
    );
  if (/Quota|StorageFull/i.test(name))
    return new KeychainError(
      'DISK_FULL',
      `${bucket} is full ${cause}: raise its quota, or lower --archive-keep`,
    );
  if (name === 'CredentialsProviderError')
    return refused(
      `no credentials for ${bucket} were found: set ${keys}, or give this machine a role`,
    );
  if (status === 401 || badCredentials.test(name))
    return refused(
      `${bucket} refuses the credentials ${cause}: check ${keys}, or the credentials file`,
    );
  if (name === 'AccessDenied')
    return refused(
      `${bucket} denies s3:${action} ${cause}: check the policies of the user, the bucket and its KMS key, and Object Lock`,
    );
  if (status === 403 || status === 407)
    return refused(
      `${bucket}, or a proxy before it, refuses s3:${action} ${cause}: look this code up at the provider, and check HTTPS_PROXY`,
    );
  if (status === 429 || name === 'SlowDown')
    return new KeychainError('NOT_SERVING', `${bucket} asks for fewer requests ${cause}`, {
      busy: 'true',
    });
  const text = `a request to ${bucket} has failed ${cause}: check its server, AWS_ENDPOINT_URL and AWS_REGION`;
  return new KeychainError('NOT_SERVING', text);
}
