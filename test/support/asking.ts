import { randomBytes } from 'node:crypto';
import { type Agent, request } from 'node:http';

/** A traceparent that says "recorded", and its trace. */
export function traced(): { readonly traceId: string; readonly traceparent: string } {
  const traceId = randomBytes(16).toString('hex');
  return { traceId, traceparent: `00-${traceId}-${randomBytes(8).toString('hex')}-01` };
}

export interface Asked {
  readonly method?: string;
  readonly body?: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** Without an agent the request has a connection of its own. */
  readonly agent?: Agent;
}

/** One HTTP request. */
export function ask(
  address: string,
  path: string,
  { method = 'GET', body, headers = {}, agent }: Asked = {},
): Promise<{ readonly status: number; readonly text: string }> {
  const [host, port] = address.split(':');
  return new Promise((resolve, reject) => {
    const options = { host, port, method, path, headers, agent: agent ?? (false as const) };
    const sent = request(options, (response) => {
      let text = '';
      response.setEncoding('utf8');
      response.on('data', (chunk: string) => {
        text += chunk;
      });
      response.on('end', () => resolve({ status: response.statusCode ?? 0, text }));
      response.on('error', reject);
    });
    sent.on('error', reject);
    sent.end(body);
  });
}

export function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}
