import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import { KeychainError } from '../../base/errors.js';
import { readTextFile } from '../../base/text-file.js';

type Texts = Readonly<Record<string, string>>;

export interface Secret {
  readonly files: Texts;
  readonly annotations: Texts;
}

/** The TLS secrets of one namespace. */
export interface Secrets {
  get(name: string): Promise<Secret | undefined>;
  /** Rejects if the secret exists with other content. */
  create(name: string, secret: Secret): Promise<void>;
  set(name: string, secret: Secret): Promise<void>;
  /** Leaves the files and all other annotations as they are. */
  annotate(name: string, annotations: Texts): Promise<void>;
}

interface Patch {
  readonly type: 'apply-patch+yaml' | 'merge-patch+json';
  readonly query: string;
  readonly body: object;
}

const accountDir = '/var/run/secrets/kubernetes.io/serviceaccount';
const timeoutMs = 30_000;

/** The secrets in the namespace of this pod. Writes use server-side apply: unlike a POST, a role can limit it to named secrets. */
export const podSecrets: Secrets = {
  async get(name) {
    const found = await call(name);
    if (found === undefined) return undefined;
    const { data = {}, metadata } = JSON.parse(found) as {
      data?: Texts;
      metadata: Partial<Secret>;
    };
    return { files: recoded(data, 'base64', 'utf8'), annotations: metadata.annotations ?? {} };
  },
  // A new manager conflicts with every earlier writer.
  create: (name, secret) => apply(name, secret, `fieldManager=keychaindb-${randomUUID()}`),
  set: (name, secret) => apply(name, secret, 'fieldManager=keychaindb&force=true'),
  async annotate(name, annotations) {
    await call(name, { type: 'merge-patch+json', query: '', body: { metadata: { annotations } } });
  },
};

async function apply(name: string, { files, annotations }: Secret, query: string): Promise<void> {
  const body = {
    apiVersion: 'v1',
    kind: 'Secret',
    type: 'kubernetes.io/tls',
    metadata: { name, annotations, labels: { 'app.kubernetes.io/part-of': 'keychaindb' } },
    data: recoded(files, 'utf8', 'base64'),
  };
  await call(name, { type: 'apply-patch+yaml', query, body });
}

/** Resolves with the body of the response; undefined: the secret to read does not exist. */
async function call(name: string, patch?: Patch): Promise<string | undefined> {
  const method = patch === undefined ? 'GET' : 'PATCH';
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = process.env;
  if (!host)
    throw new KeychainError(
      'BAD_REQUEST',
      'KUBERNETES_SERVICE_HOST is not set: run this command in a pod, or make files with `keychaindb certs`',
    );
  const own = (file: string): string => readTextFile(`${accountDir}/${file}`).trim();
  const sent = request({
    host,
    port,
    method,
    path: `/api/v1/namespaces/${own('namespace')}/secrets/${encodeURIComponent(name)}?${patch?.query ?? ''}`,
    ca: own('ca.crt'),
    headers: {
      authorization: `Bearer ${own('token')}`,
      ...(patch && { 'content-type': `application/${patch.type}` }),
    },
    signal: AbortSignal.timeout(timeoutMs),
  }).end(JSON.stringify(patch?.body));
  const [response] = (await once(sent, 'response').catch(({ message }: Error) => {
    throw new KeychainError(
      method === 'GET' ? 'NOT_SERVING' : 'OUTCOME_UNKNOWN',
      `the API server of Kubernetes at ${host} did not answer (${message}). Check the network policies, and run this again`,
    );
  })) as [IncomingMessage];
  const [status = 0, answer] = [response.statusCode, await text(response)];
  if (status < 300) return answer;
  if (status === 404 && method === 'GET') return undefined;
  throw new KeychainError(
    status === 403 ? 'NOT_PERMITTED' : 'NOT_SERVING',
    `Kubernetes answered ${status} to a ${method} of the secret ${name}: ${answer}`,
  );
}

function recoded(texts: Texts, from: BufferEncoding, to: BufferEncoding): Texts {
  return Object.fromEntries(
    Object.entries(texts).map(([key, value]) => [key, Buffer.from(value, from).toString(to)]),
  );
}
