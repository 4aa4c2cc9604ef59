import { addressOf } from '../../base/address.js';
import { type Cancel, type Clock, systemClock } from '../../base/clock.js';
import { isUnanswered, KeychainError } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import { say } from '../../base/terminal-text.js';
import type { ClientTls, KeychainClient } from '../../client/client.js';
import { connect } from '../../client/client.js';
import { clusterVerbs } from '../../client/cluster-verbs.js';
import { tcpProber } from '../../net/dial/probe.js';
import { isPem } from '../../net/tls/certificates.js';
import { clientConnector, type SecureConnector } from '../../net/tls/secure-connector.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import type { Prober } from '../../rpc/streams/probe.js';
import type {
  ArgumentsOf,
  ArgumentTable,
  CommandSpec,
  Declaration,
  EmptyTable,
  Exit,
  FlagsOf,
  FlagTable,
} from '../flags/command.js';
import { under } from '../flags/command.js';
import { durationTo, hostPorts } from '../flags/parsers.js';
import { claimStdin, isStdin, passwordFrom, shellCall } from '../terminal/input.js';
import { localProcesses, ownName, verbOf } from '../terminal/local-processes.js';
import { failed } from '../terminal/process.js';

export const outputFlags = {
  '-o, --output <format>': {
    help: 'Print the result in this format.',
    choices: ['table', 'json'],
    default: 'table',
  },
} as const;

/** It has no variable: an answer holds for one command. */
export const yesFlags = {
  '-y, --yes': { help: 'Do not ask for confirmation at a terminal.', variable: false },
} as const;

/** Where to ask, as whom, and for how long. */
export const connectionFlags = {
  '--endpoints <host:port,…>': {
    help: 'Connect to the servers or proxies at these addresses.',
    parse: hostPorts,
    default: ['127.0.0.1:7400'],
    defaultText: '127.0.0.1:7400',
  },
  '--cacert <file>': { help: 'Connect with TLS, and trust this CA.' },
  '--cert <file>': { help: 'Present this client certificate.' },
  '--key <file>': { help: 'Read the private key of --cert from this file.' },
  '--timeout <time>': {
    help: 'Give up after this time, such as 2s or 500ms.',
    parse: durationTo(60_000, '60s', 100),
    default: 5_000,
    defaultText: '5s',
  },
  '--user <name>': { help: 'Log in as this user.' },
  '--password-file <file>': {
    help: 'Read the password of --user from the first line of this file; - means stdin.',
  },
} as const;

export const clientFlags = { ...outputFlags, ...under('Connection', connectionFlags) } as const;

export type ClientFlags = FlagsOf<typeof clientFlags>;

/** The flags that lead to this cluster, for a command that a message offers. */
export function flagsToReach(flags: ClientFlags) {
  const scheme = flags.https?.includes('--endpoints') ? 'https://' : '';
  return {
    '--endpoints': flags.endpoints.map((address) => scheme + address).join(),
    '--cacert': pathOr('CA_FILE', flags.cacert),
    '--cert': pathOr('CERT_FILE', flags.cert),
    '--key': pathOr('KEY_FILE', flags.key),
    '--user': flags.user,
    '--password-file': flags.passwordFile,
  };
}

/** These flags also take PEM text, which must not reach a terminal or a log. */
function pathOr(placeholder: string, value: string | undefined): string | undefined {
  return value !== undefined && isPem(value) ? placeholder : value;
}

/** A command that connects to a cluster, runs, and closes the connection. It has the flags of a client before its own. */
export function clientCommand<
  const Arguments extends ArgumentTable = EmptyTable,
  const Flags extends FlagTable = EmptyTable,
>(
  name: string,
  spec: Declaration<Arguments, Flags> & {
    run(
      client: KeychainClient,
      args: ArgumentsOf<Arguments>,
      flags: ClientFlags & FlagsOf<Flags>,
    ): Exit;
  },
): CommandSpec {
  const run = async (
    args: ArgumentsOf<Arguments>,
    flags: ClientFlags & FlagsOf<Flags>,
  ): Promise<number> => {
    exitIfUnreachable(flags);
    const call = shellCall();
    const shared = call?.clientFor(flags);
    let client: KeychainClient | undefined;
    let cancelNotice: Cancel | undefined;
    try {
      client = shared ?? (await connectorAs(flags))();
      const isLocal = 'local' in flags && flags.local === true;
      cancelNotice = explainSilence(isLocal ? localCheck(client) : client.auth, systemClock, say);
      return (await spec.run(client, args, flags)) ?? exitCodes.ok;
    } catch (error) {
      const isEnded =
        call?.interrupted.aborted && KeychainError.from(error).reason === 'SHUTTING_DOWN';
      return isEnded ? exitCodes.interrupted : failed(error);
    } finally {
      cancelNotice?.();
      if (client !== shared) client?.close();
    }
  };
  return { name, ...spec, flags: { ...clientFlags, ...spec.flags }, run };
}

/** A command that has run for `silentMs` checks once, within `checkMs`, whether the chain answers at all. */
const silentMs = 3_500;
const checkMs = 1_000;

interface Check {
  status(options: { readonly timeoutMs: number }): Promise<unknown>;
}

/** A command with --local needs one node, and no chain. */
function localCheck(client: KeychainClient): Check {
  return {
    status: (options) => client.range({ ...options, local: true, limit: 1, keysOnly: true }),
  };
}

/** Says why a command is stuck, if the cluster is the cause. Backups, watches and locks would otherwise wait in silence. */
export function explainSilence(check: Check, clock: Clock, tell: (text: string) => void): Cancel {
  let isOver = false;
  const explain = (thrown: unknown): void => {
    if (isOver || !isUnanswered(thrown)) return;
    const { message } = KeychainError.from(thrown);
    tell(
      `still waiting: ${message}. \`${ownName()} status\` says more; reads and backups with --local need no quorum`,
    );
  };
  const cancel = clock.after(
    silentMs,
    () => void check.status({ timeoutMs: checkMs }).catch(explain),
  );
  return () => {
    isOver = true;
    cancel();
  };
}

/** Makes clients for the user of the flags. Asks for the password only once. */
export async function connectorAs(
  flags: ClientFlags,
): Promise<(endpoints?: readonly string[]) => KeychainClient> {
  const { timeout, user, passwordFile } = flags;
  const options = { timeoutMs: timeout, tls: clientTls(flags), spreadReads: false };
  if (user === undefined)
    return (endpoints = flags.endpoints) => connect({ ...options, endpoints });
  const password = await passwordFrom(passwordFile, '--password-file', user);
  return (endpoints = flags.endpoints) => connect({ ...options, endpoints, user, password });
}

/** The files of a client; undefined: it connects without TLS. Throws BAD_REQUEST. */
export function clientTls({
  cacert: ca,
  cert,
  key,
  https,
}: Partial<ClientFlags>): ClientTls | undefined {
  if ((cert === undefined) !== (key === undefined)) {
    throw new KeychainError('BAD_REQUEST', '--cert and --key belong together');
  }
  if ([ca, cert, key].some((file) => file !== undefined && isStdin(file)))
    claimStdin('a certificate');
  const isTls = ca !== undefined || cert !== undefined || https?.includes('--endpoints') === true;
  return isTls ? { ca, cert, key } : undefined;
}

export function connectorOf(flags: ClientFlags): SecureConnector | undefined {
  const tls = clientTls(flags);
  return tls && clientConnector(tls);
}

/** Asks the coordinators, as the user of the client. */
export async function ask<Answer>(
  client: KeychainClient,
  flags: ClientFlags,
  question: (verbs: ClusterVerbs) => Promise<Answer>,
): Promise<Answer> {
  const token = await client.token();
  const verbs = clusterVerbs({
    addresses: flags.endpoints,
    clock: systemClock,
    connector: connectorOf(flags),
    token: () => token,
  });
  return question(verbs).finally(() => verbs.close());
}

/** Ends the process if there is no cluster to ask, or none to trust: the command would go on trying until its time is up. */
export function exitIfUnreachable(flags: ClientFlags): void {
  // The shell has looked for the cluster when it began.
  if (shellCall() !== undefined) return;
  const exitAt = (error: unknown): void => {
    if (error !== undefined) process.exit(failed(error));
  };
  void missingCluster(flags.endpoints).then(exitAt);
  // The command itself reports files of certificates that are no good.
  void untrustedCluster(flags).then(exitAt, () => undefined);
}

/** Resolves with an error if no endpoint can be trusted, otherwise with undefined. */
export async function untrustedCluster(flags: ClientFlags): Promise<unknown> {
  const connector = connectorOf(flags);
  if (connector === undefined) return undefined;
  const answers = await Promise.all(
    flags.endpoints.map((address) =>
      connector.connect(address).then(
        (socket) => void socket.destroy(),
        (error: unknown) => error,
      ),
    ),
  );
  return answers.every((error) => error instanceof KeychainError) ? answers[0] : undefined;
}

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

async function hasCluster(): Promise<boolean> {
  const verbs = (await localProcesses()).map(verbOf);
  return ['server', 'coordinator', 'node', 'proxy', 'demo'].some((role) => verbs.includes(role));
}
