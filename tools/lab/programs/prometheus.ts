import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { freeAddresses } from '../../../src/net/socket/free-ports.js';
import type { Lab } from '../processes/cluster.js';
import { filesOf } from '../processes/command-lines.js';
import { Program } from './program.js';

const shipped = new URL('../../../../monitoring/prometheus/', import.meta.url);

export type Labels = Readonly<Record<string, string>>;

/** A real Prometheus with our alerts, and our configuration for TLS. */
export class Prometheus {
  readonly program: Program;
  readonly #address: string;
  readonly #startedAt = Date.now();

  private constructor(program: Program, address: string) {
    this.program = program;
    this.#address = address;
  }

  /** All clusters get the same label `job`. @param clusters by their label `cluster` */
  static async start(
    path: string,
    dir: string,
    clusters: Readonly<Record<string, Lab>>,
  ): Promise<Prometheus> {
    const config = parse(readFileSync(new URL('prometheus-tls.yml', shipped), 'utf8'));
    const [job] = config.scrape_configs;
    config.scrape_configs = Object.entries(clusters).map(([cluster, lab]) => {
      const { ca, cert, key } = filesOf(lab, 'app');
      const targets = lab.processes.map(({ http }) => http);
      return {
        ...job,
        job_name: cluster,
        tls_config: { ca_file: ca, cert_file: cert, key_file: key },
        static_configs: [{ targets, labels: { cluster, job: job.job_name } }],
      };
    });
    writeFileSync(join(dir, 'prometheus.yml'), JSON.stringify(config));
    copyFileSync(new URL('alerts.yml', shipped), join(dir, 'alerts.yml'));
    const [address = ''] = await freeAddresses(1);
    const flags = [
      `--config.file=${dir}/prometheus.yml`,
      `--storage.tsdb.path=${dir}/series`,
      `--web.listen-address=${address}`,
    ];
    return new Prometheus(new Program([path, ...flags], join(dir, 'prometheus.log')), address);
  }

  /** The labels of the series that an expression yields now. */
  now(query: string): Promise<readonly Labels[]> {
    return this.#series('query', { query });
  }

  /** The same for any time since the start. */
  ever(query: string): Promise<readonly Labels[]> {
    const [start, end] = [`${this.#startedAt / 1_000}`, `${Date.now() / 1_000}`];
    return this.#series('query_range', { query, start, end, step: '2' });
  }

  async #series(route: string, parameters: Labels): Promise<readonly Labels[]> {
    const response = await fetch(
      `http://${this.#address}/api/v1/${route}?${new URLSearchParams(parameters)}`,
    );
    if (!response.ok) throw new Error(`${parameters['query']}: ${await response.text()}`);
    const { data } = (await response.json()) as { data: { result: { metric: Labels }[] } };
    return data.result.map(({ metric }) => metric);
  }
}
