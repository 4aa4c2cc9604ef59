import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type ChannelCredentials, credentials } from '@grpc/grpc-js';
import { freePorts } from '../../../src/cmd/demo/plan.js';
import { makeCerts } from '../../../src/cmd/verbs/certs.js';
import { Lab, type LabProcess, main } from '../processes/cluster.js';
import { startLogged } from '../processes/faults.js';
import { filesOf, type TlsFiles } from './secure-servers.js';

/** Servers s1, s2 … that start with flags of the caller's choice. `dir` also gets certificates for them, admin, app and root. */
export class FlaggedServers {
  readonly lab: Lab;
  /** The words of each server that every start has. */
  readonly #words: ReadonlyMap<string, readonly string[]>;

  static async in(dir: string, count: number): Promise<FlaggedServers> {
    const ports = await freePorts(2 * count);
    const places = Array.from({ length: count }, (_, i): LabProcess => {
      const [grpc = '', peer = ''] = [ports[i], ports[count + i]].map((at) => `127.0.0.1:${at}`);
      const id = `s${i + 1}`;
      return {
        role: 'server',
        id,
        grpc,
        http: grpc,
        peer,
        dataDir: join(dir, id),
        argv: [],
        pid: 0,
      };
    });
    const holders = [
      ...places.map(({ id }) => `server/${id}`),
      'operator/admin',
      'client/app',
      'client/root',
    ];
    await makeCerts(holders, { dir: join(dir, 'certs'), days: 1 });
    return new FlaggedServers(Lab.around(places, dir));
  }

  private constructor(lab: Lab) {
    this.lab = lab;
    const founders = lab.processes.map(({ id, peer }) => `${id}=${peer}`).join();
    this.#words = new Map(
      lab.processes.map(({ id, grpc, peer, dataDir }) => [
        id,
        [
          `--id=${id}`,
          `--listen=${grpc}`,
          `--peer-listen=${peer}`,
          `--data-dir=${dataDir}`,
          `--initial-cluster=${founders}`,
        ],
      ]),
    );
  }

  get ids(): readonly string[] {
    return [...this.#words.keys()];
  }

  /** --cert-file, --key-file and --trusted-ca-file. */
  tlsFlags(id: string): readonly string[] {
    const { ca, cert, key } = filesOf(this.lab, id);
    return [`--cert-file=${cert}`, `--key-file=${key}`, `--trusted-ca-file=${ca}`];
  }

  /** Starts all servers, after it has killed those that run. Resolves when they serve. @param program a main.js */
  async start(flagsOf: (id: string) => readonly string[], program = main): Promise<void> {
    const { lab } = this;
    const hasPeerTls = flagsOf('s1').some((flag) => flag.includes('trusted-ca-file'));
    lab.tls = hasPeerTls ? filesOf(lab, 'admin') : undefined;
    for (const [id, words] of this.#words) {
      if (lab.named(id).pid !== 0) await lab.kill(id);
      lab.named(id).argv = [process.execPath, program, 'server', ...words, ...flagsOf(id)];
    }
    await Promise.all(this.ids.map((id) => this.restart(id)));
  }

  /** Starts a server that does not run, with its last flags. */
  async restart(id: string): Promise<void> {
    const { lab } = this;
    const startedAt = Date.now();
    startLogged(lab, id);
    await lab.until(
      `${id} runs`,
      (view) => view.members.some((m) => m.id === id && m.since >= startedAt),
      90_000,
    );
    await lab.serving(this.ids, 90_000);
  }

  log(id: string): string {
    return readFileSync(join(this.lab.dir, `${id}.log`), 'utf8');
  }
}

/** TLS for a client of grpc-js, with or without a certificate. */
export function credentialsOf({ ca, cert, key }: Partial<TlsFiles>): ChannelCredentials {
  const read = (file?: string): Buffer | null => (file === undefined ? null : readFileSync(file));
  return credentials.createSsl(read(ca), read(key), read(cert));
}
