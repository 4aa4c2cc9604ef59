import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CreateBucketCommand, PutObjectCommand, S3Client } from '@aws-sdk/client-s3';
import { freePorts } from '../../../src/net/socket/free-ports.js';
import { Program } from './program.js';

/** Makes this process and its children use an S3 server on loopback, with static credentials, and nothing else of AWS. */
export function useLoopbackS3(port: number): void {
  for (const name of Object.keys(process.env))
    if (name.startsWith('AWS_')) delete process.env[name];
  Object.assign(process.env, {
    AWS_ENDPOINT_URL: `http://127.0.0.1:${port}`,
    AWS_ACCESS_KEY_ID: 'test-key-id',
    AWS_SECRET_ACCESS_KEY: 'test-secret',
    AWS_REGION: 'us-east-1',
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_CONFIG_FILE: '/dev/null',
    AWS_SHARED_CREDENTIALS_FILE: '/dev/null',
    AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED: 'true',
  });
}

export interface S3Server {
  readonly pid: number;
  stop(): Promise<void>;
}

/** Starts SeaweedFS with the bucket `bucket`, and calls `useLoopbackS3`. */
export async function startS3Server(weed = 'weed'): Promise<S3Server> {
  const dir = await mkdtemp(join(tmpdir(), 'keychaindb-s3-'));
  const names = ['s3', 'master', 'volume', 'filer'].flatMap((it) => [
    `${it}.port`,
    `${it}.port.grpc`,
  ]);
  const ports = await freePorts(names.length);
  useLoopbackS3(ports[0] ?? 0);
  const flags = [
    ...names.map((name, at) => `-${name}=${ports[at]}`),
    ...['s3', 'filer'].map((name) => `-${name}.localSocket=${join(dir, name)}.sock`),
    `-dir=${dir}`,
    '-ip=127.0.0.1',
    '-ip.bind=127.0.0.1',
    '-s3',
    '-s3.port.iceberg=0',
    '-master.peers=none',
    '-master.telemetry=false',
    '-master.volumeSizeLimitMB=256',
    '-volume.max=100',
  ];
  const program = new Program([weed, 'server', ...flags], join(dir, 'log'));
  const stop = (): Promise<void> => program.stop().then(() => rm(dir, { recursive: true }));
  const client = new S3Client({ forcePathStyle: true });
  // For some seconds after its start it accepts requests that then hang or fail.
  const takesObjects = async (): Promise<boolean> => {
    const [bucket, options] = [{ Bucket: 'bucket' }, { abortSignal: AbortSignal.timeout(5_000) }];
    await client.send(new CreateBucketCommand(bucket), options).catch(() => undefined);
    await client.send(
      new PutObjectCommand({ ...bucket, Key: 'ready', Body: Buffer.alloc(1 << 16) }),
      options,
    );
    return true;
  };
  try {
    await program.until('SeaweedFS takes objects', takesObjects);
    return { pid: program.pid, stop };
  } catch (error) {
    await stop();
    throw error;
  } finally {
    client.destroy();
  }
}
