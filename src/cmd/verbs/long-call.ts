import type { KeychainClient } from '../../client/client.js';
import { SocketNetwork } from '../../net/dial/network.js';
import type { Definition } from '../../rpc/method.js';
import { TransportError } from '../../rpc/network.js';
import { type ClientFlags, connectorOf } from './client-command.js';

/** Makes a call that may take minutes at the first endpoint that answers, as the user of the client. */
export async function callLong<Request, Response>(
  client: KeychainClient,
  flags: ClientFlags,
  call: {
    readonly method: Definition<Request, Response>;
    readonly request: Request;
    readonly waitMs: number;
  },
): Promise<Response> {
  const token = await client.token();
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
  const options = { timeoutMs: call.waitMs + flags.timeout, headers };
  const network = new SocketNetwork(undefined, connectorOf(flags));
  const ask = ([endpoint = '', ...others]: readonly string[]): Promise<Response> =>
    network.call(endpoint, call.method, call.request, options).catch((error: unknown) => {
      if (error instanceof TransportError && others.length > 0) return ask(others);
      throw error;
    });
  return ask(flags.endpoints).finally(() => network.close());
}
