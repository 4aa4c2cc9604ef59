import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import { freePorts } from '../../../src/net/socket/free-ports.js';
import type { TlsFiles } from '../processes/command-lines.js';
import { Program } from './program.js';

export interface ControlPlaneOptions {
  /** A directory for its files and logs. */
  readonly dir: string;
  /** The client URLs of the store. */
  readonly urls: readonly string[];
  readonly tls: TlsFiles;
  /** Further flags, by the name of the program. */
  readonly flags?: Readonly<Record<string, Readonly<Record<string, string>>>>;
  /** Finds a program; by default on the PATH. */
  readonly pathOf?: (name: string) => string;
}

/** An object of Kubernetes, or a list of them. Only the fields that the callers read. */
export interface Resource {
  readonly metadata: { readonly name: string };
  readonly spec?: { readonly nodeName?: string };
  readonly items?: readonly Resource[];
}

export interface Writes {
  readonly acknowledged: readonly string[];
  readonly failures: readonly string[];
}

/** Kubernetes' own programs, unmodified, on loopback. No kubelet runs, so pods are scheduled and never start. */
export class ControlPlane {
  readonly #options: ControlPlaneOptions;
  readonly #port: number;
  readonly #token = randomUUID();
  readonly #programs: Program[] = [];
  #apiServer: Program | undefined;

  private constructor(options: ControlPlaneOptions, port: number) {
    this.#options = options;
    this.#port = port;
    mkdirSync(options.dir, { recursive: true });
    const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2_048 });
    writeFileSync(this.#file('accounts.key'), privateKey.export({ type: 'pkcs1', format: 'pem' }));
    writeFileSync(this.#file('tokens'), `${this.#token},admin,1,system:masters\n`);
    const server = `https://127.0.0.1:${this.#port}`;
    const cluster = { server, 'certificate-authority': this.#file('apiserver.crt') };
    const config = {
      apiVersion: 'v1',
      kind: 'Config',
      clusters: [{ name: 'lab', cluster }],
      users: [{ name: 'admin', user: { token: this.#token } }],
      contexts: [{ name: 'lab', context: { cluster: 'lab', user: 'admin' } }],
      'current-context': 'lab',
    };
    writeFileSync(this.kubeconfig, JSON.stringify(config));
  }

  static async create(options: ControlPlaneOptions): Promise<ControlPlane> {
    const [port = 0] = await freePorts(1);
    return new ControlPlane(options, port);
  }

  /** Resolves when the API server is ready. One that runs is killed first. */
  async startApiServer(timeoutMs?: number): Promise<void> {
    await this.#apiServer?.stop();
    const { urls, tls, dir } = this.#options;
    this.#apiServer = this.#run('kube-apiserver', {
      'etcd-servers': urls.join(),
      'etcd-cafile': tls.ca,
      'etcd-certfile': tls.cert,
      'etcd-keyfile': tls.key,
      'etcd-compaction-interval': '20s',
      'bind-address': '127.0.0.1',
      'advertise-address': '127.0.0.1',
      'endpoint-reconciler-type': 'none',
      'secure-port': this.#port,
      'cert-dir': dir,
      'token-auth-file': this.#file('tokens'),
      'authorization-mode': 'Node,RBAC',
      'service-cluster-ip-range': '192.0.2.0/24',
      'service-account-issuer': 'https://127.0.0.1',
      'service-account-key-file': this.#file('accounts.key'),
      'service-account-signing-key-file': this.#file('accounts.key'),
    });
    await this.until(
      'ready',
      async () => (await text(await this.open('/readyz'))) === 'ok',
      timeoutMs,
    );
  }

  /** The API server's port on loopback, and the certificate to trust. */
  get endpoint(): { readonly port: number; readonly caFile: string } {
    return { port: this.#port, caFile: this.#file('apiserver.crt') };
  }

  get kubeconfig(): string {
    return this.#file('kubeconfig');
  }

  /** Starts the controller manager and the scheduler. Each exits if it cannot renew its lease. */
  startControllers(): readonly Program[] {
    return [this.startControllerManager(), this.#run('kube-scheduler', this.#clientFlags)];
  }

  startControllerManager(): Program {
    return this.#run('kube-controller-manager', {
      ...this.#clientFlags,
      'flex-volume-plugin-dir': this.#file('plugins'),
      // Without a kubelet every node would become unreachable.
      controllers: '*,-node-lifecycle-controller',
    });
  }

  get #clientFlags(): Readonly<Record<string, string | number>> {
    const { kubeconfig } = this;
    return { kubeconfig, 'secure-port': 0, 'kube-api-qps': 500, 'kube-api-burst': 500 };
  }

  until(what: string, isSo: () => Promise<boolean>, timeoutMs?: number): Promise<void> {
    if (this.#apiServer === undefined) throw new Error('no API server was started');
    return this.#apiServer.until(what, isSo, timeoutMs);
  }

  /** Sends a write only once. Rejects with the status code and the text of an error. */
  async open(path: string, method = 'GET', body?: object): Promise<IncomingMessage> {
    const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json';
    const content = JSON.stringify(body) ?? '';
    const sent = request(`https://127.0.0.1:${this.#port}${path}`, {
      method,
      ca: readFileSync(this.#file('apiserver.crt')),
      headers: {
        authorization: `Bearer ${this.#token}`,
        'content-type': type,
        'content-length': Buffer.byteLength(content),
      },
    }).end(content);
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    if ((response.statusCode ?? 0) < 300) return response;
    // The API server fills the cache of a custom kind at its first read, and asks the client to come again.
    if (method === 'GET' && response.statusCode === 429) {
      await Promise.all([text(response), setTimeout(1_000)]);
      return this.open(path);
    }
    throw new Error(`${method} ${path}: ${response.statusCode} ${await text(response)}`);
  }

  async call<Answer = Resource>(path: string, method?: string, body?: object): Promise<Answer> {
    return JSON.parse(await text(await this.open(path, method, body))) as Answer;
  }

  async list(path: string): Promise<readonly Resource[]> {
    return (await this.call(path)).items ?? [];
  }

  /** Counts the objects of a kind without reading them all. */
  async count(path: string): Promise<number> {
    type Page = { metadata: { remainingItemCount?: number }; items: unknown[] };
    const { metadata, items } = await this.call<Page>(`${path}?limit=1`);
    return items.length + (metadata.remainingItemCount ?? 0);
  }

  /** The path of each kind that can be listed, from the API server's discovery. */
  async kinds(): Promise<readonly string[]> {
    type Groups = { groups: { preferredVersion: { groupVersion: string } }[] };
    type Resources = { resources: { name: string; verbs: string[] }[] };
    const { groups } = await this.call<Groups>('/apis');
    const roots = ['/api/v1', ...groups.map((g) => `/apis/${g.preferredVersion.groupVersion}`)];
    const paths = roots.map(async (root) => {
      const { resources } = await this.call<Resources>(root);
      // A kind without watches is not stored. ComponentStatus would probe the default ports of this machine.
      return resources
        .filter(({ verbs }) => verbs.includes('watch'))
        .map((r) => `${root}/${r.name}`);
    });
    return (await Promise.all(paths)).flat();
  }

  /** Several writers create ConfigMaps in the namespace `default` until the work is done. */
  async writeDuring(prefix: string, work: () => Promise<void>, writers = 4): Promise<Writes> {
    const acknowledged: string[] = [];
    const failures: string[] = [];
    let [count, isDone] = [0, false];
    const write = async (): Promise<void> => {
      while (!isDone) {
        count += 1;
        const name = `${prefix}-${count}`;
        await this.call('/api/v1/namespaces/default/configmaps', 'POST', {
          metadata: { name },
        }).then(
          () => acknowledged.push(name),
          (error: unknown) => failures.push(String(error)),
        );
        await setTimeout(50);
      }
    };
    const running = Array.from({ length: writers }, write);
    await work().finally(() => {
      isDone = true;
    });
    await Promise.all(running);
    return { acknowledged, failures };
  }

  async stop(): Promise<void> {
    await Promise.all(this.#programs.map((program) => program.stop()));
  }

  #run(name: string, flags: Readonly<Record<string, string | number>>): Program {
    const all = { ...flags, ...this.#options.flags?.[name] };
    const words = Object.entries(all).map(([flag, value]) => `--${flag}=${value}`);
    const path = this.#options.pathOf?.(name) ?? name;
    const program = new Program([path, ...words], this.#file(`${name}.log`));
    this.#programs.push(program);
    return program;
  }

  #file(name: string): string {
    return join(this.#options.dir, name);
  }
}
