import assert from 'node:assert/strict';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Command } from '../processes/containers.js';
import type { Claim, Data, Named, Pod, Texts, Volume } from './objects.js';

/** The objects that pods refer to, of all namespaces. */
export interface Sources {
  readonly secrets: readonly Data[];
  readonly configMaps: readonly Data[];
  readonly claims: readonly Claim[];
}

/** A pod waits for an object that does not exist yet. */
export class MissingObject extends Error {}

/** Turns the spec of a pod into the words, variables and mounts of a process. */
export class PodInputs {
  readonly #pod: Pod;
  readonly #dir: string;
  /** What was last written, by the name of the volume. */
  readonly #projected = new Map<string, Texts>();

  /** @param dir gets a folder for each pod and each claim */
  constructor(pod: Pod, dir: string) {
    assert(
      pod.spec.containers.length === 1 && !pod.spec.initContainers,
      'a pod may have only one container',
    );
    this.#pod = pod;
    this.#dir = dir;
  }

  /** Also brings the mounted secrets and ConfigMaps up to date. Throws MissingObject. */
  command(sources: Sources): Command {
    const { containers, volumes: declared = [] } = this.#pod.spec;
    const [{ command = ['keychaindb'], args = [], volumeMounts = [] }] = containers;
    const env = this.#variables(sources);
    const folders = new Map(declared.map((each) => [each.name, this.#folder(each, sources)]));
    const volumes: Record<string, string> = {};
    const readOnly: Record<string, string> = {};
    for (const mount of volumeMounts) {
      const source = join(
        folders.get(mount.name) ?? assert.fail(),
        expanded(mount.subPathExpr ?? '', env),
      );
      (mount.readOnly ? readOnly : volumes)[mount.mountPath] = source;
    }
    return {
      words: [...command, ...args].map((word) => expanded(word, env)),
      env,
      volumes,
      readOnly,
    };
  }

  #variables(sources: Sources): Texts {
    const [{ envFrom = [], env = [] }] = this.#pod.spec.containers;
    const all: Record<string, string> = {};
    for (const { configMapRef, secretRef } of envFrom) {
      Object.assign(
        all,
        this.#data(sources, { secret: secretRef?.name, configMap: configMapRef?.name }),
      );
    }
    for (const { name, value = '', valueFrom } of env) {
      all[name] = valueFrom
        ? fieldOf(this.#pod, valueFrom.fieldRef.fieldPath)
        : expanded(value, all);
    }
    return all;
  }

  #folder(
    { name, secret, configMap, emptyDir, projected, persistentVolumeClaim: claim }: Volume,
    sources: Sources,
  ): string {
    if (claim !== undefined)
      return join(this.#dir, this.#find(sources.claims, claim.claimName).metadata.uid);
    const folder = join(this.#dir, this.#pod.metadata.uid, name);
    if (emptyDir !== undefined || projected !== undefined) {
      mkdirSync(folder, { recursive: true });
      return folder;
    }
    const { items, defaultMode } =
      secret ?? configMap ?? assert.fail(`${name}: unknown kind of volume`);
    const data = this.#data(sources, { secret: secret?.secretName, configMap: configMap?.name });
    const files = items
      ? Object.fromEntries(items.map(({ key, path }) => [path, data[key] ?? '']))
      : data;
    if (!isDeepStrictEqual(files, this.#projected.get(name))) project(folder, files, defaultMode);
    this.#projected.set(name, files);
    return folder;
  }

  #data(sources: Sources, from: Record<'secret' | 'configMap', string | undefined>): Texts {
    if (from.secret === undefined) return this.#find(sources.configMaps, from.configMap).data ?? {};
    const { data = {} } = this.#find(sources.secrets, from.secret);
    return Object.fromEntries(
      Object.entries(data).map(([key, value]) => [key, Buffer.from(value, 'base64').toString()]),
    );
  }

  #find<Kind extends Named>(all: readonly Kind[], name: string | undefined): Kind {
    const { namespace } = this.#pod.metadata;
    const found = all.find(
      ({ metadata }) => metadata.name === name && metadata.namespace === namespace,
    );
    if (found === undefined) throw new MissingObject(name);
    return found;
  }
}

function expanded(text: string, env: Texts): string {
  return text.replaceAll(/\$\((\w+)\)/g, (whole, name: string) => env[name] ?? whole);
}

function fieldOf({ metadata }: Pod, path: string): string {
  if (path === 'metadata.name') return metadata.name;
  const label =
    /^metadata\.labels\['(.*)'\]$/.exec(path)?.[1] ?? assert.fail(`unknown field ${path}`);
  return metadata.labels?.[label] ?? '';
}

/** Like the kubelet, replaces all files at once by switching a link. So a mount with a subPath keeps the old ones. */
function project(folder: string, files: Texts, mode: number): void {
  mkdirSync(folder, { recursive: true });
  const version = mkdtempSync(join(folder, '..version'));
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(version, path)), { recursive: true });
    writeFileSync(join(version, path), content, { mode });
  }
  symlinkSync(basename(version), join(folder, '..next'));
  renameSync(join(folder, '..next'), join(folder, '..data'));
  for (const [top = ''] of Object.keys(files).map((path) => path.split('/'))) {
    if (!existsSync(join(folder, top))) symlinkSync(join('..data', top), join(folder, top));
  }
}
