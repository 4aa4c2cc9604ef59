import pino from 'pino';
import { Subject } from 'rxjs';
import { pause } from '../../../src/base/clock.js';
import { KeychainError } from '../../../src/base/errors.js';
import type { Endpoint, Listener } from '../../../src/net/http/endpoint.js';
import type { Resolve } from '../../../src/rpc/address-book.js';
import { type Call, PlainCall } from '../../../src/rpc/call.js';
import { Guard } from '../../../src/rpc/guard.js';
import { Handshake, type OpenStream, saidInHeaders } from '../../../src/rpc/handshake.js';
import { anyServer } from '../../../src/rpc/identity.js';
import { bytesOf, type Definition, type Method, StatusError } from '../../../src/rpc/method.js';
import { type CallOptions, type Network, TransportError } from '../../../src/rpc/network.js';
import { RequestMemory } from '../../../src/rpc/request-memory.js';
import { ResponseMemory } from '../../../src/rpc/response-budget.js';
import { ruleFor } from '../../../src/rpc/rules.js';
import type { Acceptor, Channel } from '../../../src/rpc/streams/channel.js';
import type { ProcessHost, ProcessTelemetry, RoleObserver } from '../../../src/server/host.js';
import { RecentLoad } from '../../../src/telemetry/load.js';
import { Metrics } from '../../../src/telemetry/metrics.js';
import type { SpanSink } from '../../../src/telemetry/span.js';
import { Traces } from '../../../src/telemetry/traces.js';
import { Traffic } from '../../../src/telemetry/traffic.js';
import { WallTime } from '../../../src/telemetry/wall-time.js';
import type { Network as SimNetwork } from './network.js';
import type { SimProcess } from './process.js';

/* The surroundings that the simulator gives to `startServer`. */

/** Milliseconds that running calls may take when a listener closes, as in `src/net/listener.ts`. */
const drainMs = 6_000;
/** The service on which all unary calls of an address travel. */
const callService = 'calls';

/** Stands for TLS with the cluster key. Empty: a process dials without it. */
const keyHeader = 'x-simulated-key';
const keyHolder = { hasTls: true, identity: { commonName: undefined, names: [anyServer] } };

interface SentCall extends CallOptions {
  readonly path: string;
  readonly request: Buffer;
}

type Outcome = { readonly response: Buffer } | { readonly error: unknown };

/** `headers` undefined: the method has no handshake. */
type SentAnswer = Outcome & { readonly headers: Headers | undefined };

export interface SimHostOptions {
  readonly process: SimProcess;
  readonly network: SimNetwork;
  readonly directories: ProcessHost['directories'];
  readonly spans: SpanSink & { readonly isOn?: boolean };
  /** By default as large as in a real process. */
  readonly responses?: ResponseMemory | undefined;
  readonly observer: RoleObserver;
  /** False: the process behaves as one with peer certificates. */
  readonly usesKey?: boolean | undefined;
  /** May put a checker or a fault before the acceptor of a stream. */
  wrap(path: string, accept: Acceptor<never, never>): Acceptor<never, never>;
  /** Called when the address for clients opens, and with undefined when it closes. */
  serves(clients: Calls | undefined): void;
  /** Gets the warnings and errors of the log. */
  logged(text: string): void;
  fatal(error: unknown): void;
  /** Called when it hangs up on another process of its cluster. */
  wentAstray?(): void;
}

type Headers = NonNullable<CallOptions['headers']>;

export function simHost(options: SimHostOptions): ProcessHost {
  const { process, network, directories, observer, fatal } = options;
  const { clock, random, name } = process;
  const handshake = new Handshake({
    process: name,
    clock,
    refused: () => undefined,
    usesKey: options.usesKey === true,
  });
  const memory = {
    requests: new RequestMemory(clock),
    responses: options.responses ?? new ResponseMemory(clock),
  };
  return {
    clock,
    random,
    network: networkOf(process, network, callerOf(handshake, options)),
    handshake,
    memory,
    directories,
    life$: new Subject(),
    telemetry: telemetryOf(options),
    hasClientTls: false,
    clientAuth: 'optional',
    listen: async (endpoint) =>
      listen(endpoint, new Guard({ ...endpoint, memory, random, handshake }), options),
    fatal,
    observer,
  };
}

/** What a process of the cluster adds to the calls of a client. */
interface Caller {
  headers(address: string, path: string): Headers;
  /** Learns why a call or stream was refused. */
  refused(error: unknown, address: string): void;
  /** The name server alone, and with the address book before it. */
  readonly present: Resolve;
  readonly resolve: Resolve;
  heard(
    answer: Headers,
    address: string,
    ip?: string,
    stream?: OpenStream,
  ): KeychainError | undefined;
}

function callerOf(handshake: Handshake, options: SimHostOptions): Caller {
  const present = options.network.names.resolverOf(options.process);
  return {
    headers: (address, path) => {
      const key = ruleFor(path)?.isKeyless ? undefined : handshake.keys?.keyFor(address);
      return { ...handshake.headers, [keyHeader]: key?.secret ?? '' };
    },
    refused: (error, address) =>
      options.process.run(() => {
        if (error instanceof KeychainError) handshake.keys?.refusedBy(error, address);
      }),
    present,
    resolve: (name) => handshake.peers.lookup(name, present),
    heard: (answer, address, ip, stream) => {
      if (options.process.isDead) return undefined;
      const refusal = handshake.heard(
        saidInHeaders((name) => answer[name]),
        address,
        ip,
        stream,
      );
      if (refusal instanceof TransportError) options.wentAstray?.();
      return refusal;
    },
  };
}

/** The calls of one address, through its guard. */
export class Calls {
  readonly #guard: Guard;
  readonly #running = new Set<Promise<unknown>>();

  constructor(guard: Guard) {
    this.#guard = guard;
  }

  /** Runs a unary method. Request and response are not encoded. @param from the caller's address */
  run(path: string, request: unknown, options: CallOptions, from = ''): Promise<unknown> {
    const running = this.#run(path, request, options, from).finally(() =>
      this.#running.delete(running),
    );
    this.#running.add(running);
    return running;
  }

  /** Resolves when the calls that run now have their answers. */
  async finished(): Promise<void> {
    await Promise.allSettled([...this.#running]);
  }

  /** Throws the refusal of the guard. */
  admit(method: Method, headers: CallOptions['headers'], from: string, leftMs?: number): Call {
    const key = headers?.[keyHeader];
    if (key && key !== this.#guard.options.handshake.keys?.own?.secret)
      throw new KeychainError('NO_LEADER', 'the handshake has failed', { needs: 'key' });
    // The simulator's own callers stand for programs at an address for clients, or with the key.
    const isTrusted = key !== '' && this.#guard.options.operators === undefined;
    const peer = isTrusted ? keyHolder : { hasTls: false };
    const connection = this.#guard.connect({ address: from, ...peer }, () => undefined);
    const call = new PlainCall('grpc', connection, headers, leftMs);
    const refusal = this.#guard.admit(call, method.definition.path, method.rule);
    if (refusal !== undefined) throw refusal;
    return call;
  }

  async #run(
    path: string,
    request: unknown,
    { headers, timeoutMs }: CallOptions,
    from: string,
  ): Promise<unknown> {
    const method = this.#guard.find(path);
    if (method?.kind !== 'unary') throw new StatusError(12, `nobody serves ${path} here`);
    const call = this.admit(method, headers, from, timeoutMs);
    try {
      return await this.#guard.run(method, call, request);
    } finally {
      call.gone();
    }
  }
}

function listen(endpoint: Endpoint, guard: Guard, options: SimHostOptions): Listener {
  const { process, network, wrap, serves } = options;
  const { address, methods, operators } = endpoint;
  // The simulator has no HTTP.
  if (endpoint.isHttp1Only)
    return { address, serving: () => undefined, close: async () => undefined };
  const calls = new Calls(guard);
  const own = (): Headers => guard.options.handshake.headers;
  for (const method of methods) {
    if (method.kind !== 'stream') continue;
    const { path } = method.definition;
    network.listen(
      process,
      address,
      path,
      (channel: Channel<never>, headers, from) => {
        const call = calls.admit(method, headers, from);
        const accept = wrap(path, (wrapped) => guard.open(method, call, wrapped));
        const handler = accept(Object.assign(channel, { token: call.token }));
        return {
          message: (message: never) => handler.message(message),
          closed: (reason) => {
            call.gone();
            handler.closed(reason);
          },
        };
      },
      own,
    );
  }
  network.listen<SentAnswer, SentCall>(process, address, callService, (channel, _, from) => ({
    message: (sent) => {
      const headers = sent.headers ?? {};
      const said = guard.find(sent.path)?.rule?.crossesClusters ? undefined : own();
      void answerTo({ ...sent, headers }, guard, calls, from).then((outcome) =>
        channel.send({ ...outcome, headers: said }),
      );
    },
    closed: () => undefined,
  }));
  if (operators !== undefined) serves(calls);
  return {
    address,
    serving: () => undefined,
    close: async () => {
      if (operators !== undefined) serves(undefined);
      network.unlisten(address);
      guard.drain();
      await Promise.race([calls.finished(), pause(process.clock, drainMs)]);
    },
  };
}

async function answerTo(
  sent: SentCall,
  guard: Guard,
  calls: Calls,
  from: string,
): Promise<Outcome> {
  const definition = guard.find(sent.path)?.definition;
  try {
    const response = await calls.run(
      sent.path,
      definition?.requestDeserialize(sent.request),
      sent,
      from,
    );
    return { response: await bytesOf(definition as Definition, response) };
  } catch (error) {
    return { error };
  }
}

/** The calling side of a simulated process. Each unary call has a stream of its own. @param caller undefined for a client */
export function networkOf(process: SimProcess, network: SimNetwork, caller?: Caller): Network {
  const ofCalls = caller && { resolve: caller.resolve };
  const ofStreams = caller && {
    resolve: caller.resolve,
    refused: caller.refused,
    refuses: (...given: Parameters<Caller['heard']>) => caller.heard(...given) !== undefined,
  };
  const calls = network.dialer<SentCall, SentAnswer>(process, callService, {}, ofCalls);
  return {
    ...network.prober(process, caller?.present),
    dialer: ({ path }) => ({
      dial: (address, handler) =>
        network
          .dialer(process, path, caller?.headers(address, path), ofStreams)
          .dial(address, handler as never),
    }),
    call: (address, method, request, { timeoutMs, headers }) =>
      new Promise((resolve, reject) => {
        const lost = (why: string): void => {
          cancel();
          reject(new TransportError(address, why, channel.wasConnected));
        };
        const channel = calls.dial(address, {
          message: (answer) => {
            const refusal = answer.headers && caller?.heard(answer.headers, address);
            if (refusal !== undefined) reject(refusal);
            else if ('response' in answer) resolve(method.responseDeserialize(answer.response));
            else {
              caller?.refused(answer.error, address);
              reject(answer.error);
            }
            channel.close('answered');
          },
          closed: lost,
        });
        const cancel = process.clock.after(timeoutMs, () => channel.close('no answer in time'));
        const bytes = method.requestSerialize(request);
        channel.send({
          path: method.path,
          request: bytes,
          timeoutMs,
          headers: { ...headers, ...caller?.headers(address, method.path) },
        });
      }),
    // The streams of a process end with it.
    close: () => undefined,
  };
}

function telemetryOf({ process, spans, logged }: SimHostOptions): ProcessTelemetry {
  const own = { service: 'keychaindb-server', instance: process.name };
  const meter = { exported: 0, dropped: 0, queued: 0, limit: 0 };
  const traces = new Traces(own, {
    meter,
    record: (span) => spans.record(span),
    close: async () => undefined,
  });
  // Spans are checked on a wall clock that no fault sets.
  const originMs = 1e12;
  const wall = new WallTime(
    { ...process.clock, wall: () => originMs + process.clock.monotonic() },
    originMs,
  );
  const write = (line: string): void => logged((JSON.parse(line) as { msg: string }).msg);
  return {
    own,
    traffic: new Traffic(),
    load: new RecentLoad(),
    log: pino({ level: 'warn', base: null, timestamp: false }, { write }),
    audit: () => undefined,
    traces,
    metrics: Metrics.ofProcess(own, '', traces),
    wall,
    sampler: { ratio: spans.isOn ? 1 : 0, followsCaller: true },
    slowMs: 500,
    contentBytes: 0,
    begin: () => undefined,
    close: async () => undefined,
  };
}
