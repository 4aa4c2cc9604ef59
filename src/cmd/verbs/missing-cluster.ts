import { addressOf } from '../../base/address.js';
import { KeychainError } from '../../base/errors.js';
import { say } from '../../base/terminal-text.js';
import { tcpProber } from '../../net/dial/probe.js';
import type { Prober } from '../../wire/probe.js';
import { localProcesses, verbOf } from '../terminal/local-processes.js';
import { ownName } from '../terminal/own-name.js';

/** Milliseconds that an endpoint may take to refuse. */
const probeMs = 1_000;

/** Access to the surroundings; a test passes its own. */
export interface Surroundings {
  readonly prober: Prober;
  /** Does any process of a cluster run on this machine? */
  readonly hasCluster: () => Promise<boolean>;
  readonly say: (text: string) => void;
}

const real: Surroundings = { prober: tcpProber, hasCluster, say };

/**
 * Reports at once if nothing listens at any endpoint. Resolves with the error that ends the verb if there is no cluster to
 * wait for, otherwise with undefined: a proxy that restarts listens again within the verb's time.
 */
export async function missingCluster(
  endpoints: readonly string[],
  { prober, hasCluster, say }: Surroundings = real,
): Promise<KeychainError | undefined> {
  const answers = await Promise.all(endpoints.map((at) => prober.probe(at, probeMs)));
  if (answers.some((answer) => answer !== 'refused')) return undefined;
  const what = `nothing listens at ${endpoints.join(', ')}`;
  const way = `start a cluster on this machine with \`${ownName()} demo\`, or name another one with --endpoints`;
  if (!endpoints.every(isLocal) || (await hasCluster())) {
    say(`${what} now, trying again; if no proxy is about to start there: ${way}`);
    return undefined;
  }
  return new KeychainError('NOT_SERVING', `${what}: ${way}`);
}

function isLocal(endpoint: string): boolean {
  return /^(localhost|127\.[\d.]+|::1)$/.test(addressOf(endpoint).host);
}

const roles: ReadonlySet<string | undefined> = new Set([
  'server',
  'coordinator',
  'node',
  'proxy',
  'demo',
]);

async function hasCluster(): Promise<boolean> {
  return (await localProcesses()).some((process_) => roles.has(verbOf(process_)));
}
