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

/** The Keys page sets this while the cluster answers no strong read. Reads of keys then go to a server's own store. */
export const readsLocally = signal(false);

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
  late = AbortSignal.timeout(timeoutMs),
): Promise<Response> {
  const token = user.peek()?.token;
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
  const { body } = await respond(path, {}, signal);
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  let begun = '';
  for (let part = await reader?.read(); part?.done === false; part = await reader?.read()) {
    const [first = '', ...later] = part.value.split('\n');
    const lines = [begun + first, ...later];
    begun = lines.pop() ?? '';
    for (const line of lines) {
      const answer = JSON.parse(line);
      if ('message' in answer) throw refusalOf(500, answer, '');
      yield answer;
    }
  }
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
