import { readFileSync } from 'node:fs';

type Resource = 'deployments' | 'secrets' | 'configmaps' | 'serviceaccounts' | 'pods';

const versions: Readonly<Record<Resource, readonly string[]>> = JSON.parse(
  readFileSync(
    new URL('../../../test/fixtures/etcd/kubernetes-1.34.json', import.meta.url),
    'utf8',
  ),
);

/** A value as kube-apiserver 1.34.3 has stored it. It encrypted the service account. @param version 0 is the first */
export function storedByKubernetes(resource: Resource, version: number): Buffer {
  return Buffer.from(versions[resource][version] ?? '', 'base64');
}
