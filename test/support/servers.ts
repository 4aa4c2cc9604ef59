import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Test } from 'tap';
import type { StatusReport } from '../../src/api/status/report.js';
import { freePorts } from '../../src/cmd/demo/plan.js';
import { Lab, type LabProcess, main } from '../../tools/lab/processes/cluster.js';
import { pause, startLogged } from '../../tools/lab/processes/faults.js';

/** Real servers, each started with the command line that an operator would write. They end with the test. */
export class Servers {
  readonly lab: Lab;

  private constructor(dir: string) {
    this.lab = Lab.around([], dir);
  }

  static async none(t: Test): Promise<Servers> {
    const dir = await mkdtemp(join(tmpdir(), 'keychaindb-'));
    const servers = new Servers(dir);
    t.teardown(() => servers.lab.stop().then(() => rm(dir, { recursive: true, force: true })));
    return servers;
  }

  /** Resolves when all serve. @param program what runs the program of a server; by default Node */
  static async found(
    t: Test,
    ids: readonly string[],
    program?: (id: string) => readonly string[],
  ): Promise<Servers> {
    const servers = await Servers.none(t);
    const peers = await freeAddresses(ids.length);
    const flags = ['--initial-cluster', ids.map((id, at) => `${id}=${peers[at]}`).join()];
    for (const [at, id] of ids.entries())
      await servers.add(id, flags, { peer: peers[at], program: program?.(id) });
    await servers.ready(...ids);
    return servers;
  }

  /** Starts one more server, or another one under a former id. */
  async add(
    id: string,
    flags: readonly string[],
    how: {
      readonly peer?: string | undefined;
      readonly program?: readonly string[] | undefined;
    } = {},
  ): Promise<LabProcess> {
    const [grpc = '', free = ''] = await freeAddresses(2);
    const { peer = free, program = [process.execPath] } = how;
    const dataDir = join(this.lab.dir, id);
    const own = ['--id', id, '--listen', grpc, '--peer-listen', peer, '--data-dir', dataDir];
    const argv = [...program, main, 'server', ...own, ...flags];
    this.lab.add({ role: 'server', id, grpc, http: grpc, peer, dataDir, argv, pid: 0 }, [id]);
    this.start(id);
    return this.lab.named(id);
  }

  start(id: string): void {
    startLogged(this.lab, id);
  }

  peer(id: string): string {
    return this.lab.named(id).peer ?? '';
  }

  client(id: string): ReturnType<Lab['client']> {
    return this.lab.client({ endpoints: [this.lab.named(id).grpc] });
  }

  fetch(id: string, path: string, init: RequestInit = {}): Promise<Response> {
    const signal = AbortSignal.timeout(10_000);
    return fetch(`http://${this.lab.named(id).http}${path}`, { signal, ...init });
  }

  /** Resolves when each of these servers answers reads from its own node. */
  async ready(...ids: readonly string[]): Promise<void> {
    for (const id of ids)
      await eventually(`${id} is ready`, async () => (await this.fetch(id, '/readyz?node')).ok);
  }

  /** Resolves with the first report of this server that is as wanted. */
  status(id: string, isSo: (report: StatusReport) => boolean): Promise<StatusReport> {
    return eventually(`the status at ${id} is as wanted`, async () => {
      const report = (await (await this.fetch(id, '/v1/status')).json()) as StatusReport;
      if (isSo(report)) return report;
      throw new Error(JSON.stringify(report.problems));
    });
  }

  /** Resolves with the log of this server as soon as it matches. */
  logs(id: string, pattern: RegExp): Promise<string> {
    return eventually(`${id} logs ${pattern}`, async () => {
      const log = await readFile(join(this.lab.dir, `${id}.log`), 'utf8');
      if (pattern.test(log)) return log;
      throw new Error(log.slice(-1_000));
    });
  }
}

export async function freeAddresses(count: number): Promise<readonly string[]> {
  return (await freePorts(count)).map((port) => `127.0.0.1:${port}`);
}

/** Asks until the answer is neither false nor an error. */
export async function eventually<T>(what: string, ask: () => Promise<T | false>): Promise<T> {
  let last: unknown;
  for (const deadline = performance.now() + 60_000; performance.now() < deadline; await pause(50)) {
    try {
      const answer = await ask();
      if (answer !== false) return answer;
    } catch (error) {
      last = error;
    }
  }
  throw new Error(`not within a minute: ${what}; last: ${String(last)}`);
}
