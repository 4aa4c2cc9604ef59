import { signal } from '@preact/signals';
import { httpNumber, reasonStatus } from '../../base/errors.js';
import { noAnswer, Refusal } from '../model/refusal.js';

interface User {
  readonly name: string;
  readonly token: string;
}

const stored = 'keychaindb-user';

/** The user of this tab. The browser forgets the token with the tab. */
export const user = signal<User | undefined>(
  JSON.parse(sessionStorage.getItem(stored) ?? 'null') ?? undefined,
);

/** The refusal that the login form answers; undefined: no request of this view has needed a login. */
export const loginRefusal = signal<Refusal | undefined>(undefined);

export function setUser(next: User | undefined): void {
  if (next === undefined) sessionStorage.removeItem(stored);
  else sessionStorage.setItem(stored, JSON.stringify(next));
  loginRefusal.value = undefined;
  user.value = next;
}

/** A view of keys sets this while the cluster answers no strong read. Reads of keys then go to a server's own store. */
export const readsLocally = signal(false);

/** Grows when the user's rights change. Every panel then asks again. */
export const changesOfRights = signal(0);

export interface Sent {
  readonly method?: 'GET' | 'POST' | 'PUT' | 'DELETE';
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal | undefined;
  /** The request goes on if the tab is closed. */
  readonly outlivesPage?: boolean;
  /** For the server's answer. */
  readonly timeoutMs?: number;
}

/** The server answers within its timeout, 5 s by default. The page waits half as long again. */
const lateShare = 1.5;

async function respond(
  path: string,
  { method = 'GET', body, headers, signal, outlivesPage = false, timeoutMs }: Sent,
  late = AbortSignal.timeout(lateShare * (timeoutMs ?? 5_000)),
): Promise<Response> {
  const token = user.peek()?.token;
  const response = await fetch(path, {
    method,
    headers: {
      ...headers,
      ...(token && { authorization: `Bearer ${token}` }),
      ...(timeoutMs && { 'x-keychaindb-timeout': `${timeoutMs}ms` }),
    },
    keepalive: outlivesPage,
    signal: signal === undefined ? late : AbortSignal.any([signal, late]),
    ...(body !== undefined && { body: JSON.stringify(body) }),
  }).catch((error: unknown) => {
    if (signal?.aborted === true) throw error;
    const outcome =
      method === 'GET'
        ? ''
        : ' It is not known whether the change was made: check before you repeat it.';
    throw new Refusal(0, noAnswer, `This server does not answer.${outcome}`);
  });
  if (response.ok) return response;
  throw noted(await refusalIn(response), token);
}

/** @param token that the request had: the user may have logged in since */
function noted(refusal: Refusal, token: string | undefined): Refusal {
  if (refusal.needsLogin && token === user.peek()?.token) loginRefusal.value = refusal;
  return refusal;
}

async function refusalIn(response: Response): Promise<Refusal> {
  const { status, statusText } = response;
  return refusalOf(status, await response.json().catch(() => undefined), statusText);
}

interface ErrorJson {
  readonly message?: string;
  readonly details?: readonly Partial<Pick<Refusal, 'reason' | 'metadata'>>[];
}

function refusalOf(status: number, answer: ErrorJson | undefined, statusText: string): Refusal {
  const info = answer?.details?.[0];
  return new Refusal(status, info?.reason ?? '', answer?.message ?? statusText, info?.metadata);
}

export async function ask<Answer>(path: string, sent: Sent = {}): Promise<Answer> {
  return (await respond(path, sent)).json();
}

/** The lines of an answer that goes on until the signal ends it. A line with an error throws. */
export async function* askLines<Line>(path: string, signal: AbortSignal): AsyncIterable<Line> {
  const token = user.peek()?.token;
  const { body } = await respond(path, {}, signal);
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  const next = () =>
    reader
      ?.read()
      .catch(() => Promise.reject(new Refusal(0, noAnswer, 'This server does not answer.')));
  let begun = '';
  for (let part = await next(); part?.done === false; part = await next()) {
    const [first = '', ...later] = part.value.split('\n');
    const lines = [begun + first, ...later];
    begun = lines.pop() ?? '';
    for (const line of lines) {
      const answer = JSON.parse(line);
      if ('message' in answer) throw noted(refusalInLine(answer), token);
      yield answer;
    }
  }
}

/** The status of the response has left long before. */
function refusalInLine(line: ErrorJson): Refusal {
  const status = reasonStatus(line.details?.[0]?.reason ?? '');
  return refusalOf(status === 'OK' ? 500 : httpNumber[status], line, '');
}

/** A query string of the fields that are set. The caller has percent-encoded them. */
export function query(
  fields: Readonly<Record<string, string | number | boolean | undefined>>,
): string {
  const set = Object.entries(fields).filter(([, value]) => value !== undefined && value !== '');
  return set.map(([name, value]) => `${name}=${value}`).join('&');
}

export async function askText(path: string): Promise<string> {
  return (await respond(path, {})).text();
}

/** A write that is traced: resolves with its answer and the id of the trace. */
export async function askTraced<Answer>(
  path: string,
  sent: Sent,
): Promise<{ readonly answer: Answer; readonly traceId: string }> {
  const response = await respond(path, {
    ...sent,
    headers: { ...sent.headers, 'x-keychaindb-trace': '1' },
  });
  return {
    answer: await response.json(),
    traceId: response.headers.get('x-keychaindb-trace-id') ?? '',
  };
}
