import { signal } from '@preact/signals';

/** An error of the API, with what it says to do. */
export class Refusal extends Error {
  readonly status: number;
  readonly reason: string;
  readonly metadata: Readonly<Record<string, string>>;

  constructor(status: number, reason: string, message: string, metadata = {}) {
    super(message);
    this.status = status;
    this.reason = reason;
    this.metadata = metadata;
  }
}

interface User {
  readonly name: string;
  readonly token: string;
}

const stored = 'keychaindb-user';

/** The user of this tab. The browser forgets the token with the tab. */
export const user = signal<User | undefined>(
  JSON.parse(sessionStorage.getItem(stored) ?? 'null') ?? undefined,
);

export function setUser(next: User | undefined): void {
  if (next === undefined) sessionStorage.removeItem(stored);
  else sessionStorage.setItem(stored, JSON.stringify(next));
  user.value = next;
}

export interface Sent {
  readonly method?: 'GET' | 'POST' | 'PUT' | 'DELETE';
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal | undefined;
}

/** Longer than the 5 s in which the server answers. */
const timeoutMs = 8_000;

async function respond(
  path: string,
  { method = 'GET', body, headers, signal }: Sent,
): Promise<Response> {
  const token = user.peek()?.token;
  const late = AbortSignal.timeout(timeoutMs);
  const response = await fetch(path, {
    ...{ method, headers: { ...headers, ...(token && { authorization: `Bearer ${token}` }) } },
    signal: signal === undefined ? late : AbortSignal.any([signal, late]),
    ...(body !== undefined && { body: JSON.stringify(body) }),
  }).catch((error: unknown) => {
    if (signal?.aborted === true) throw error;
    const outcome =
      method === 'GET'
        ? ''
        : ' It is not known whether the change was made: check before you repeat it.';
    throw new Refusal(0, 'NO_ANSWER', `This server does not answer.${outcome}`);
  });
  if (response.ok) return response;
  throw await refusalIn(response);
}

async function refusalIn(response: Response): Promise<Refusal> {
  const { status, statusText } = response;
  const answer = await response.json().catch(() => undefined);
  const info = answer?.details?.[0];
  return new Refusal(status, info?.reason ?? '', answer?.message ?? statusText, info?.metadata);
}

export async function ask<Answer>(path: string, sent: Sent = {}): Promise<Answer> {
  return (await respond(path, sent)).json();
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
