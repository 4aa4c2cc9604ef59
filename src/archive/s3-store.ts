import {
  DeleteObjectCommand,
  GetObjectCommand,
  ListObjectsV2Command,
  PutObjectCommand,
  S3Client,
  S3ServiceException,
} from '@aws-sdk/client-s3';
import { KeychainError } from '../base/errors.js';
import type { ObjectStore } from './archive.js';

/** An archive in an S3-compatible bucket. The SDK finds endpoint, region and credentials, and refreshes those of a role. */
export class S3Store implements ObjectStore {
  readonly #client: S3Client;
  readonly #bucket: string;
  readonly #path: string;

  /** @param path within the bucket: empty, or ends with a slash */
  constructor(bucket: string, path: string) {
    const { env } = process;
    // The SDK is pinned, so its warning that later releases drop Node 20 is of no use to an operator.
    env['AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED'] = 'true';
    const hasEndpoint = Boolean(env['AWS_ENDPOINT_URL_S3'] || env['AWS_ENDPOINT_URL']);
    const anyRegion = hasEndpoint && !env['AWS_PROFILE'] ? 'us-east-1' : '';
    const region = env['AWS_REGION'] || env['AWS_DEFAULT_REGION'] || anyRegion;
    this.#bucket = bucket;
    this.#path = path;
    this.#client = new S3Client({
      ...(region !== '' && { region }),
      forcePathStyle: hasEndpoint,
      // Many compatible stores reject the newer checksum headers. Each object has a check of its own.
      requestChecksumCalculation: 'WHEN_REQUIRED',
      responseChecksumValidation: 'WHEN_REQUIRED',
    });
  }

  async put(name: string, bytes: Uint8Array, abortSignal: AbortSignal): Promise<void> {
    const command = new PutObjectCommand({ ...this.#placeOf(name), Body: bytes });
    await this.#client.send(command, { abortSignal }).catch(this.#fail);
  }

  async get(name: string, abortSignal: AbortSignal): Promise<Uint8Array | undefined> {
    try {
      const command = new GetObjectCommand(this.#placeOf(name));
      const { Body } = await this.#client.send(command, { abortSignal });
      return await Body?.transformToByteArray();
    } catch (error) {
      return (error as Error).name === 'NoSuchKey' ? undefined : this.#fail(error);
    }
  }

  async list(folder: string, abortSignal: AbortSignal): Promise<string[]> {
    const request = { Bucket: this.#bucket, Prefix: this.#path + folder, Delimiter: '/' };
    const names = new Set<string>();
    let token: string | undefined;
    do {
      const command = new ListObjectsV2Command({ ...request, ContinuationToken: token });
      const page = await this.#client.send(command, { abortSignal }).catch(this.#fail);
      for (const { Key = '' } of page.Contents ?? []) names.add(Key);
      for (const { Prefix = '' } of page.CommonPrefixes ?? []) names.add(Prefix);
      token = page.IsTruncated ? page.NextContinuationToken : undefined;
    } while (token !== undefined);
    return [...names].map((name) => name.slice(request.Prefix.length)).filter(Boolean);
  }

  async delete(name: string, abortSignal: AbortSignal): Promise<void> {
    const command = new DeleteObjectCommand(this.#placeOf(name));
    await this.#client.send(command, { abortSignal }).catch((error: Error) => {
      // Most stores have no folders, and they differ in how they say so.
      if (error.name !== 'NoSuchKey' && !name.endsWith('/')) this.#fail(error);
    });
  }

  close(): void {
    this.#client.destroy();
  }

  #placeOf(name: string): { readonly Bucket: string; readonly Key: string } {
    return { Bucket: this.#bucket, Key: this.#path + name };
  }

  /** Passes on only the code of an error: its text may quote a credential. */
  readonly #fail = (error: unknown): never => {
    const { name, code = name, message } = error as NodeJS.ErrnoException;
    const status = error instanceof S3ServiceException ? error.$metadata.httpStatusCode : undefined;
    const cause = `${String(code).slice(0, 64)}${status === undefined ? '' : `, HTTP ${status}`}`;
    const bucket = `the bucket ${this.#bucket}`;
    if (name === 'NoSuchBucket')
      throw new KeychainError('BAD_REQUEST', `${bucket} does not exist: create it first`);
    if (message === 'Region is missing')
      throw new KeychainError('BAD_REQUEST', `the region of ${bucket} is unknown: set AWS_REGION`);
    if (name === 'CredentialsProviderError') {
      const text = `no credentials for ${bucket} were found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give this machine a role`;
      throw new KeychainError('NOT_PERMITTED', text);
    }
    if (status === 401 || status === 403 || name === 'ExpiredToken') {
      const text = `${bucket} refuses the credentials (${cause}): check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and that they may list, get, put and delete objects`;
      throw new KeychainError('NOT_PERMITTED', text);
    }
    const text = `a request to ${bucket} has failed (${cause}): check its server, AWS_ENDPOINT_URL and AWS_REGION`;
    throw new KeychainError('NOT_SERVING', text);
  };
}
