import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { freePorts } from '../../../src/cmd/demo/plan.js';
import { Lab, type LabProcess, main } from './cluster.js';
import { startLogged } from './faults.js';

const run = promisify(execFile);

/** Runs a verb. Rejects with its messages in `stderr` if it fails. */
export async function runVerb(
  ...args: readonly string[]
): Promise<{ readonly stdout: string; readonly stderr: string }> {
  return run(process.execPath, [main, ...args]);
}

/**
 * Restores a snapshot as an operator does: into the folder of one server, at an address that the old cluster never had. The
 * other servers join with empty folders. Resolves when all of them serve.
 */
export async function restoredLab(
  file: string,
  dir: string,
  servers: number,
  restoreFlags: readonly string[] = [],
): Promise<Lab> {
  const ports = await freePorts(2 * servers);
  const places = Array.from({ length: servers }, (_, i): LabProcess => {
    const [client, peer] = [ports[2 * i], ports[2 * i + 1]].map((port) => `127.0.0.1:${port}`);
    const id = `restored-${i + 1}`;
    const addresses = { grpc: client ?? '', http: client ?? '', peer: peer ?? '' };
    return { role: 'server', id, ...addresses, dataDir: join(dir, id), argv: [], pid: 0 };
  });
  const [first] = places;
  if (first?.peer === undefined) throw new Error('a cluster has a server');
  const { id, peer, dataDir } = first;
  await runVerb(
    ...['snapshot', 'restore', file, '--data-dir', dataDir, '--id', id, '--peer-listen', peer],
    ...restoreFlags,
  );
  for (const place of places) {
    const group = place === first ? ['--initial-cluster', `${id}=${peer}`] : ['--join', peer];
    const addresses = ['--listen', place.grpc, '--peer-listen', place.peer ?? ''];
    const own = ['--id', place.id, '--data-dir', place.dataDir];
    place.argv = [process.execPath, main, 'server', ...own, ...addresses, ...group];
  }
  const lab = Lab.around(places, dir);
  for (const place of places) startLogged(lab, place.id);
  await lab.serving(
    places.map((place) => place.id),
    120_000,
  );
  return lab;
}
