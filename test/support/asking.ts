import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type Agent, request } from 'node:http';
import { text } from 'node:stream/consumers';

/** A traceparent that says "recorded", and its trace. */
export function traced(): { readonly traceId: string; readonly traceparent: string } {
  const traceId = randomBytes(16).toString('hex');
  return { traceId, traceparent: `00-${traceId}-${randomBytes(8).toString('hex')}-01` };
}

export interface Asked {
  readonly method?: string;
  readonly body?: Uint8Array | string;
  readonly headers?: Readonly<Record<string, string>>;
  /** Without an agent the request has a connection of its own. */
  readonly agent?: Agent;
}

/** One HTTP request. The path is sent as it is, without normalizing it. */
export async function ask(
  address: string,
  path: string,
  { method = 'GET', body, headers = {}, agent }: Asked = {},
): Promise<{ readonly status: number; readonly text: string }> {
  const [host, port] = address.split(':');
  const sent = request({ host, port, method, path, headers, agent: agent ?? false }).end(body);
  const [response] = await once(
    sent.on('error', () => undefined),
    'response',
  );
  return { status: response.statusCode, text: await text(response) };
}
