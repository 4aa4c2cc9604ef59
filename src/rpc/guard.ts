import { toHex } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import { requestItemsMax } from '../base/memory-bounds.js';
import { decodeWithin } from '../base/message-reader.js';
import type { Random } from '../base/random.js';
import { plain } from '../base/terminal-text.js';
import { type Access, notItself } from './access.js';
import { Account, type CallMemory } from './account.js';
import type { Disconnect } from './budget.js';
import type { Call, Connection } from './call.js';
import { certifiedToken } from './certified-user.js';
import { type Handshake, ownClusterHeader, versionHeader } from './handshake.js';
import type { Peer } from './identity.js';
import type { Method, StreamMethod, UnaryMethod } from './method.js';
import { forClients, type Rule } from './rules.js';
import type { Channel, ChannelHandler } from './streams/channel.js';
import { forced, parseTraceparent, traceIdOf } from './streams/trace-context.js';

/** Names the cluster that a call is meant for: an address may have passed to a process of another cluster. */
export const clusterHeader = 'x-keychaindb-cluster';
/** With the value 1 the call is traced for certain, and the response names the trace. */
export const traceAskedHeader = 'x-keychaindb-trace';
export const traceIdHeader = 'x-keychaindb-trace-id';

export type OperatorCall = Pick<Call, 'token' | 'timeoutMs'> & {
  readonly connection: Pick<Connection, 'peer'>;
};

/** Asks the chain whether a caller is an operator. */
export interface OperatorCheck {
  /** Rejects with the refusal. */
  permit(path: string, call: OperatorCall): Promise<void>;
}

export interface GuardOptions {
  readonly methods: readonly Method[];
  readonly memory: CallMemory;
  readonly random: Random;
  readonly handshake: Handshake;
  /** The rights that certificates give. Undefined: the address has no TLS. */
  readonly access?: Access | undefined;
  /** The own cluster; empty while it is unknown. Absent: calls for any cluster are served. */
  readonly cluster?: (() => Uint8Array) | undefined;
  /** Set at an address for clients. There the name in a certificate also stands for a login. */
  readonly operators?: OperatorCheck | undefined;
  /** Told of a request that reaches no method, because it is too large or can't be decoded. */
  readonly unread?: ((call: Call, error: Error) => void) | undefined;
}

/**
 * The table of methods at one address, and the one way to them. A transport calls `connect` for each connection, `admit` for each call
 * as soon as it has the headers, then `run` with the request, or `open` with the channel of a stream.
 */
export class Guard {
  readonly options: GuardOptions;
  readonly #methods: ReadonlyMap<string, Method>;
  /** Each tells the caller of an open stream to move. */
  readonly #streams = new Set<() => void>();
  #isDraining = false;

  constructor(options: GuardOptions) {
    this.options = options;
    const methods = options.operators ? options.methods.map(withItemsLimited) : options.methods;
    this.#methods = new Map(methods.map((method) => [method.definition.path, method]));
  }

  find(path: string): Method | undefined {
    return this.#methods.get(path);
  }

  /** Close the account when the connection is gone. */
  connect(peer: Peer, disconnect: Disconnect): Connection {
    return { peer, account: new Account(this.options.memory, disconnect) };
  }

  /** Checks certificate or key, protocol version and cluster, and gives the call its token and trace. Returns the refusal, if there is one. */
  admit(call: Call, path: string, rule: Rule | undefined): KeychainError | undefined {
    const { access, random, operators } = this.options;
    const { peer } = call.connection;
    const isOfProcess = rule?.isInternal === true || call.header(versionHeader) !== undefined;
    const refusal =
      access?.refusal(peer, path, rule, call.transport) ??
      (this.#isKeyMissing(peer, rule) ? this.#keyNeeded(isOfProcess) : undefined) ??
      (isOfProcess && rule?.crossesClusters !== true ? this.#meet(call) : undefined);
    if (refusal !== undefined) return refusal;

    call.token = tokenOf(call);
    if (operators !== undefined && call.presentsCertificate) call.token ??= certifiedToken(peer);

    call.trace = parseTraceparent(call.header('traceparent'));
    if (call.header(traceAskedHeader) === '1') {
      call.trace = forced(call.trace, random);
      call.setHeader(traceIdHeader, traceIdOf(call.trace));
    }
    return undefined;
  }

  /** Runs an admitted call. Throws or rejects with its error. */
  run(method: UnaryMethod, call: Call, request: unknown): unknown {
    const { rule, definition } = method;
    if (rule?.isForOperators !== true) return method.run(call, request);
    const refusal = notItself(call.connection.peer, definition.path, rule, request);
    if (refusal !== undefined) throw refusal;
    return this.permit(call, definition.path).then(() => method.run(call, request));
  }

  /** Gives an admitted stream to its method. Throws if the method refuses it. */
  open(method: StreamMethod, call: Call, channel: Channel<unknown>): ChannelHandler<unknown> {
    if (this.#isDraining) throw shuttingDown();
    call.lasts();
    const handler = method.accept(call, channel);
    const drain = (): void => {
      const error = shuttingDown();
      if (handler.drain === undefined) channel.close(error.message, error);
      else handler.drain(error);
    };
    this.#streams.add(drain);
    call.whenGone(() => this.#streams.delete(drain));
    this.#checkAgain(call, channel);
    this.#endWhenClosed(method, call, channel);
    return handler;
  }

  /** K2: does the call need the cluster key once this process is closed? */
  #needsKey({ hasTls }: Peer, rule: Rule | undefined): boolean {
    const isOpen = rule?.isPublic === true || rule?.isKeyless === true || rule === forClients;
    return !hasTls && !isOpen && this.options.operators === undefined;
  }

  #isKeyMissing(peer: Peer, rule: Rule | undefined): boolean {
    return this.options.handshake.keys?.isClosed === true && this.#needsKey(peer, rule);
  }

  /** NO_LEADER tells a process that nothing was done, and that it may try again. */
  #keyNeeded(isOfProcess: boolean): KeychainError {
    const { said, cluster } = this.options.handshake;
    const { process = '' } = said;
    const closed = `the peer port of ${process} is closed to all that lack the cluster key`;
    if (!isOfProcess)
      return new KeychainError('CERTIFICATE_NEEDED', `${closed}: use an address for clients`);
    const metadata = { needs: 'key', process, cluster: cluster.hex };
    return new KeychainError('NO_LEADER', `${closed} (docs/security.md)`, metadata);
  }

  #endWhenClosed({ rule }: StreamMethod, call: Call, channel: Channel<unknown>): void {
    const { keys } = this.options.handshake;
    if (keys === undefined || !this.#needsKey(call.connection.peer, rule)) return;
    const end = (): void => {
      const refusal = this.#keyNeeded(call.header(versionHeader) !== undefined);
      channel.close(refusal.message, refusal);
    };
    if (keys.isClosed) end();
    else call.whenGone(keys.whenClosed(end));
  }

  /** R34: a stream that was admitted before this process knew its cluster may turn out to come from a stranger. */
  #checkAgain(call: Call, channel: Channel<unknown>): void {
    const { handshake } = this.options;
    if (handshake.cluster.hex !== '' || call.header(ownClusterHeader) === undefined) return;
    const check = (): void => {
      const refusal = this.#meetCaller(call);
      if (refusal !== undefined) channel.close(refusal.message, refusal);
    };
    call.whenGone(handshake.cluster.whenKnown(check));
  }

  #meetCaller(call: Call): KeychainError | undefined {
    const { handshake } = this.options;
    return handshake.meetCaller((name) => call.header(name), call.connection.peer.address);
  }

  /** Tells the callers of all streams to go on at another process: most streams never end by themselves. */
  drain(): void {
    this.#isDraining = true;
    for (const drain of this.#streams) drain();
  }

  /** Rejects unless the caller may make this call of an operator. */
  async permit(call: Call, path: string): Promise<void> {
    await this.options.operators?.permit(path, call);
  }

  /** Exchanges names, versions and clusters with another process of ours. */
  #meet(call: Call): KeychainError | undefined {
    const { handshake, cluster } = this.options;
    const refusal = this.#meetCaller(call);
    if (refusal !== undefined) return refusal;
    for (const [name, value] of Object.entries(handshake.headers)) call.setHeader(name, value);
    const named = call.header(clusterHeader);
    return named === undefined || cluster === undefined
      ? undefined
      : otherCluster(named, cluster());
  }
}

function withItemsLimited(method: Method): Method {
  const { definition } = method;
  const requestDeserialize = (bytes: Buffer): unknown =>
    decodeWithin(requestItemsMax, definition.requestDeserialize, bytes);
  return { ...method, definition: { ...definition, requestDeserialize } };
}

export function shuttingDown(): KeychainError {
  return new KeychainError('SHUTTING_DOWN', 'this process is shutting down');
}

/** Clients of etcd call the header `token`. Its gateway takes every header of gRPC with the prefix `grpc-metadata-`. */
function tokenOf(call: Call): string | undefined {
  return (
    call.header('token') ||
    call.header('grpc-metadata-token') ||
    bearerToken(call.header('authorization') ?? call.header('grpc-metadata-authorization'))
  );
}

/** The token of a login in `authorization: Bearer TOKEN`, or alone, as clients of etcd's gateway send it. */
function bearerToken(authorization: string | undefined): string | undefined {
  if (authorization === undefined) return undefined;
  const [first = '', second] = authorization.trim().split(/\s+/);
  if (second === undefined) return first === '' ? undefined : first;
  return first.toLowerCase() === 'bearer' ? second : undefined;
}

/** Characters of the caller's cluster that a message quotes. */
const clusterNameMax = 32;

/** A process that doesn't know its own cluster yet refuses, too. NO_LEADER: nothing was done, and another address may fare better. */
function otherCluster(named: string, cluster: Uint8Array): KeychainError | undefined {
  const own = toHex(cluster);
  if (named === own) return undefined;
  const theirs = plain(named).slice(0, clusterNameMax);
  const message =
    own === ''
      ? `it does not know its cluster yet, and this was meant for cluster ${theirs}`
      : `it belongs to cluster ${own}, and this was meant for cluster ${theirs}: nothing was done; if the cluster was created again, restart the proxy or node that asks`;
  return new KeychainError('NO_LEADER', message);
}
