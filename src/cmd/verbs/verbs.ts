import { compactJson, deleteJson, membersJson, putJson } from '../../api/json/json.js';
import { toHex } from '../../base/bytes.js';
import { pause, systemClock } from '../../base/clock.js';
import { exitCodes } from '../../base/exit-codes.js';
import { systemRandom } from '../../base/random.js';
import { say, textFor } from '../../base/terminal-text.js';
import {
  type ChangeOptions,
  connect,
  type GetTraceResponse,
  type KeychainClient,
  KeychainError,
  type Member,
  type View,
} from '../../client/client.js';
import type { KeysInOrder } from '../../data/transaction.js';
import { MemberState } from '../../gen/keychaindb/v1/coordinator.js';
import { jaegerJson } from '../../telemetry/jaeger-json.js';
import { type Span, SpanKind, spanOf } from '../../telemetry/span.js';
import { stateName } from '../../telemetry/view-spans.js';
import { waterfall } from '../../telemetry/waterfall.js';
import { contextOf, formatTraceparent, parseTraceId } from '../../wire/trace-context.js';
import { passwordFrom } from '../terminal/password.js';
import { failed } from '../terminal/process.js';
import { shellCall } from '../terminal/shell-call.js';
import { readStdin } from '../terminal/stdin.js';
import { table } from '../terminal/table.js';
import { type ClientTlsFlags, clientTls } from './untrusted-cluster.js';

export interface ClientFlags extends ClientTlsFlags {
  readonly endpoints: readonly string[];
  readonly timeout: number;
  readonly output: 'table' | 'json';
  readonly user?: string;
  readonly passwordFile?: string;
}

export interface ChangeFlags extends ClientFlags {
  readonly expectedEpoch?: number;
}

/** Connects, works and closes. Returns the exit code, also of an error. */
export async function withClient(
  flags: ClientFlags,
  work: (client: KeychainClient) => Promise<number>,
): Promise<number> {
  const call = shellCall();
  const shared = call?.clientFor(flags);
  let own: KeychainClient | undefined;
  try {
    own = shared === undefined ? await connectAs(flags) : undefined;
    return await work(shared ?? (own as KeychainClient));
  } catch (error) {
    const isEnded =
      call?.interrupted.aborted && KeychainError.from(error).reason === 'SHUTTING_DOWN';
    return isEnded ? exitCodes.interrupted : failed(error);
  } finally {
    own?.close();
  }
}

/** A client for the user of the flags. */
export async function connectAs(flags: ClientFlags): Promise<KeychainClient> {
  return (await connectorAs(flags))();
}

/** Makes clients for the user of the flags. Asks for the password only once. */
export async function connectorAs(flags: ClientFlags): Promise<() => KeychainClient> {
  const { endpoints, timeout, user, passwordFile } = flags;
  const options = { endpoints, timeoutMs: timeout, tls: clientTls(flags), spreadReads: false };
  if (user === undefined) return () => connect(options);
  const password = await passwordFrom(passwordFile, '--password-file', user);
  return () => connect({ ...options, user, password });
}

/** stdout of a verb. If the reader is gone, the process ends without a message. */
export function output(): NodeJS.WriteStream {
  if (process.stdout.listenerCount('error') === 0) {
    process.stdout.on('error', (error: NodeJS.ErrnoException) => {
      process.exit(error.code === 'EPIPE' ? exitCodes.ok : failed(error));
    });
  }
  return process.stdout;
}

export function print(text: string): void {
  output().write(textFor(output(), text.endsWith('\n') ? text : `${text}\n`));
}

/** The keys of `KEY --prefix`, or of `KEY END`. Throws BAD_REQUEST. */
export function rangeOf(key: string, end: string | undefined, isPrefix: boolean): KeysInOrder {
  if (end === undefined) return { prefix: key };
  if (!isPrefix) return { from: key, to: end };
  throw new KeychainError('BAD_REQUEST', '--prefix takes one key, not the end of a range');
}

/** The total of a progress bar. */
export async function countKeys(client: KeychainClient, prefix: string): Promise<number> {
  const options = { prefix, limit: 1, keysOnly: true, count: true, timeoutMs: 60_000 };
  return (await client.range(options)).count;
}

interface PutFlags {
  readonly lease?: string;
  /** Seconds. */
  readonly ttl?: number;
}

function leaseIn({ lease }: PutFlags): PutFlags {
  return lease === undefined ? {} : { lease };
}

export function put(
  key: string,
  value: string,
  flags: ClientFlags & PutFlags & { readonly trace?: boolean },
): Promise<number> {
  return withClient(flags, async (client) => {
    const bytes = value === '-' ? await stdin() : value;
    const own = flags.ttl === undefined ? undefined : await client.leases.grant(flags.ttl);
    const leased = own === undefined ? flags : { ...flags, lease: own.id };
    if (flags.trace === true) return putTraced(client, key, bytes, leased);
    const response = await client.put(key, bytes, leaseIn(leased));
    print(flags.output === 'json' ? putJson(response) : `revision ${response.revision}`);
    return exitCodes.ok;
  });
}

/** Longest time, in milliseconds, to wait for the spans of every serving node. */
const wholeTraceMs = 2_000;
/** Milliseconds between two looks. */
const lookMs = 50;

async function putTraced(
  client: KeychainClient,
  key: string,
  value: string | Uint8Array,
  flags: ClientFlags & PutFlags,
): Promise<number> {
  const id = toHex(systemRandom.bytes(16));
  const spanId = toHex(systemRandom.bytes(8));
  const from = performance.timeOrigin + performance.now();
  const response = await client
    .put(key, value, {
      ...leaseIn(flags),
      traceparent: formatTraceparent(contextOf(id, spanId, true)),
    })
    .catch((error: unknown) => {
      say(`what is known of the write: keychaindb trace ${id}`);
      throw error;
    });
  const own: Span = spanOf(
    { service: 'keychaindb-cli', instance: 'cli' },
    {
      traceId: id,
      spanId,
      parentId: '',
      name: 'keychaindb put',
      kind: SpanKind.CLIENT,
      startUs: from * 1_000,
      endUs: (performance.timeOrigin + performance.now()) * 1_000,
      attributes: {},
    },
  );
  const { members } = await client.members();
  const serving = members.filter((m) => m.state === MemberState.SERVING).length;
  const { spans, silent } = await wholeTrace(client, id, serving);
  if (flags.output === 'json') print(jaegerJson([own, ...spans]));
  else {
    print(`revision ${response.revision}`);
    print(waterfall([own, ...spans], { width: terminalWidth() }));
  }
  for (const name of silent) say(`${name} could not be asked for its part of the trace`);
  return exitCodes.ok;
}

/** Nodes report their spans a moment after the answer: wait for a while until all serving nodes have. */
async function wholeTrace(
  client: KeychainClient,
  id: string,
  serving: number,
): Promise<GetTraceResponse> {
  const until = performance.now() + wholeTraceMs;
  for (;;) {
    const found = await client.trace(id);
    const hops = found.spans.filter(({ name }) => name === 'chain.write' || name === 'chain.apply');
    if (hops.length >= serving || performance.now() > until) return found;
    await pause(systemClock, lookMs);
  }
}

export function terminalWidth(): number {
  return Math.max(60, process.stdout.columns || 120);
}

export function trace(
  id: string,
  flags: ClientFlags & { readonly attributes?: boolean },
): Promise<number> {
  return withClient(flags, async (client) => {
    const isRevision = /^\d{1,16}$/.test(id);
    const traceId = parseTraceId(id);
    if (!isRevision && traceId === undefined) {
      const message = 'a trace has 32 hexadecimal digits; a revision is a number';
      throw new KeychainError('BAD_REQUEST', `id: "${id}" is neither: ${message}`, { field: 'id' });
    }
    const { spans, silent } = await client.trace(isRevision ? Number(id) : (traceId ?? ''));
    for (const name of silent) say(`${name} could not be asked for its part of the trace`);
    if (spans.length === 0) {
      const what = isRevision ? `the write of revision ${id}` : `trace ${id}`;
      throw new KeychainError(
        'TRACE_NOT_FOUND',
        `no process remembers ${what}: a node remembers its newest 4,096 group commits, a process its newest 8,192 spans`,
      );
    }
    print(
      flags.output === 'json'
        ? jaegerJson(spans)
        : waterfall(spans, { width: terminalWidth(), attributes: flags.attributes === true }),
    );
    return exitCodes.ok;
  });
}

export function logLevel(
  level: string,
  flags: ClientFlags & { readonly process?: string },
): Promise<number> {
  return withClient(flags, async (client) => {
    const { process: named, before } = await client.setLogLevel(level, flags.process);
    print(
      flags.output === 'json'
        ? JSON.stringify({ process: named, before, level })
        : `${named}: ${before} → ${level}`,
    );
    return exitCodes.ok;
  });
}

export function stdin(): Promise<Uint8Array> {
  return readStdin('the value');
}

export function del(key: string, flags: ClientFlags): Promise<number> {
  return withClient(flags, async (client) => {
    const response = await client.delete(key);
    const text = response.existed ? 'deleted' : 'there was none';
    print(
      flags.output === 'json' ? deleteJson(response) : `${text}, revision ${response.revision}`,
    );
    return exitCodes.ok;
  });
}

export function members(flags: ClientFlags): Promise<number> {
  return withClient(flags, async (client) => {
    const view = await client.members();
    print(flags.output === 'json' ? membersJson(view) : membersTable(view));
    return exitCodes.ok;
  });
}

/**
 * Makes a change of the chain, and prints its result. A change that was made before succeeds, too.
 * @param takesOut the change leaves fewer copies of the data: they are counted and printed
 */
function change(
  flags: ChangeFlags,
  done: string,
  make: (client: KeychainClient, options: ChangeOptions) => Promise<void>,
  takesOut = false,
): Promise<number> {
  const { expectedEpoch } = flags;
  return withClient(flags, async (client) => {
    await make(client, expectedEpoch === undefined ? {} : { expectedEpoch });
    if (flags.output === 'json') print('{}');
    else say(done);
    if (takesOut) await sayCopies(client);
    return exitCodes.ok;
  });
}

/** The change is already made, so it is no failure if the copies can't be counted now. */
async function sayCopies(client: KeychainClient): Promise<void> {
  const view = await client.members().catch(() => undefined);
  if (view !== undefined) say(copiesLeft(view));
}

export function copiesLeft({ members }: View): string {
  const serving = members.filter((m) => m.state === MemberState.SERVING);
  const [only] = serving;
  if (serving.length !== 1 || only === undefined) {
    return `${serving.length} copies of the data are left`;
  }
  return `warning: 1 copy of the data is left, at ${only.id}: if it is lost, all is lost. Start another server or node, or keychaindb chain add ID HOST:PORT`;
}

export function add(
  id: string,
  address: string,
  flags: ChangeFlags & { readonly spare?: boolean },
): Promise<number> {
  const { spare = false } = flags;
  const when = spare ? 'when that is too short, and is a read replica until then' : 'when it runs';
  const done = `${id} was added: it joins the chain ${when}`;
  return change(flags, done, (client, options) =>
    client.addMember(id, address, { ...options, spare }),
  );
}

export function length(length: number, flags: ChangeFlags): Promise<number> {
  const done = length === 0 ? 'no spare steps in' : `spares fill the chain up to ${length}`;
  return change(flags, done, (client, options) => client.setChainLength(length, options));
}

export function remove(id: string, flags: ChangeFlags): Promise<number> {
  const done = `${id} was removed`;
  return change(flags, done, (client, options) => client.removeMember(id, options), true);
}

export function drain(id: string, flags: ChangeFlags): Promise<number> {
  const done = `${id} was drained: it is admitted when it is restarted, or added again`;
  return change(flags, done, (client, options) => client.drainMember(id, options), true);
}

export function reorder(ids: readonly string[], flags: ChangeFlags): Promise<number> {
  const done = `the chain is ${ids.join(' → ')}`;
  return change(flags, done, (client, options) => client.reorderChain(ids, options));
}

export function recover(
  id: string,
  flags: ChangeFlags & { readonly lose?: readonly string[] },
): Promise<number> {
  const done = `the chain goes on with what ${id} has`;
  const lost = flags.lose ?? [];
  return change(flags, done, (client, options) => client.recoverChain(id, lost, options));
}

function membersTable({ members: chain, others }: View): string {
  const row = (m: Member, role: string): readonly string[] => [
    m.id,
    m.address,
    stateName(m.state),
    role,
  ];
  const serving = chain.filter((m) => m.state === MemberState.SERVING);
  const roleOf = (m: Member): string => {
    const roles = [m === serving[0] ? 'head' : '', m === serving.at(-1) ? 'tail' : ''];
    if (serving.slice(1, -1).includes(m)) roles.push('middle');
    return [...roles, ...marks(m)].filter((role) => role !== '').join(', ');
  };
  return table(
    ['NODE', 'ADDRESS', 'STATE', 'ROLE'],
    [...chain.map((m) => row(m, roleOf(m))), ...others.map((m) => row(m, marks(m).join(', ')))],
  );
}

function marks({ drained, spare }: Member): readonly string[] {
  return [...(drained ? ['drained'] : []), ...(spare ? ['spare'] : [])];
}

export function compact(revision: number, flags: ClientFlags): Promise<number> {
  return withClient(flags, async (client) => {
    const response = await client.compact(revision);
    const text = `history begins at revision ${revision}${response.changed ? '' : ' or later, as before'}`;
    print(flags.output === 'json' ? compactJson(response) : text);
    return exitCodes.ok;
  });
}
